"""Checks a running view's changelog against the bounds of EXPLAIN, without knowing the layout of any step's entries.

An entry is too old if all times in its bytes are. A step may remove it when its watermark next advances, so only then does it count.
"""

import re
from collections import defaultdict

from odradek.sql.engines.views.encoding import pack, unpack
from odradek.sql.engines.views.plan import AggregateStep, WindowStep
from odradek.sql.engines.views.scheduling import _WATERMARK

# What a partition of a window keeps: its last rows, which can have ties.
LAST_ROWS_MAX = 12
# In MessagePack, the times of the comparison are these integers. They count microseconds or milliseconds.
_TIME = re.compile(rb"\xcf(\x00[\x00\x05]......)", re.DOTALL)
_MICROSECONDS_MIN = 10**15
# The index of a join removes its rows in buckets of this share of the lag, or of a second.
_BUCKET_SHARE, _SECOND_US = 0.125, 1_000_000


class StateBounds:
    def __init__(self, steps, key_count):
        self.problems, self.check_count = set(), 0
        self._steps, self._key_count = [step for step in steps if "until the watermark" in step.state()], key_count
        self._entries, self._offsets = defaultdict(dict), defaultdict(int)
        # By partition and step: the watermark of the last check, and the keys that existed then.
        self._checked = {}

    def check(self, partition, changelog):
        entries = self._entries[partition]
        for record in changelog[self._offsets[partition] :]:
            entries[record.key] = record.value
            if record.value is None:
                del entries[record.key]
        self._offsets[partition] = len(changelog)
        for step in self._steps:
            prefix = pack(step.number)
            watermark_ms, is_closing = unpack(entries.get(prefix + pack(_WATERMARK), pack((None, True))))
            earlier_ms, earlier_keys = self._checked.get((partition, step), (None, ()))
            if is_closing or watermark_ms == earlier_ms:
                continue
            self._checked[partition, step] = watermark_ms, [key for key in entries if key.startswith(prefix)]
            self._check_step(step, watermark_ms, {key: entries[key] for key in earlier_keys if key in entries})

    def _check_step(self, step, watermark_ms, entries):
        self.check_count += 1
        lag_us = max(closing.lag_us for closing in step.closings)
        if isinstance(step, WindowStep):
            lag_us += (step.time_reach or 0) * step.closings[0].unit_us
        if isinstance(step, AggregateStep) and step.closings[0].kind == "sessions":
            # Only the entry of a whole group has the end of its session.
            entries = {key: value for key, value in entries.items() if key.startswith(pack(step.number) + pack(0))}
        earliest_us = watermark_ms * 1_000 - lag_us - max(_BUCKET_SHARE * lag_us, _SECOND_US)
        old_count = sum(max(_times_us(key + value), default=earliest_us) < earliest_us for key, value in entries.items())
        if old_count > LAST_ROWS_MAX * self._key_count * _keeps_earlier_rows(step):
            self.problems.add(f"a late removal: {step.id} has entries that its watermark has passed")


def _keeps_earlier_rows(step):
    return "and then" in step.state()


def _times_us(data):
    numbers = map(int.from_bytes, _TIME.findall(data))
    return [number if number >= _MICROSECONDS_MIN else number * 1_000 for number in numbers]
