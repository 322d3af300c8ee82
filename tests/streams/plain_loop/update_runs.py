"""Runs an aggregation with `emit="each"` and a TTL on the real runtime, with several partitions and instances, kills and lost disks."""

import json
import random
from collections import Counter

from odradek.client import partition_of_key
from odradek.streams import Materialized
from tests.streams.plain_loop.cases import OUTPUT, SECOND, Case
from tests.streams.plain_loop.runs import _WindowRun, run

CLOSING = "end"


def check_runtime(seed):
    outcome = run(seed, {"processing.guarantee": "exactly_once_v2"}, run_class=_UpdateRun)
    assert outcome.failure is None, (seed, outcome.failure)


class _UpdateRun(_WindowRun):
    topics = ("left",)

    def generate(self, seed, start, omitted):
        rng, events, time = random.Random(seed), [], start
        partition_count, key_count = rng.randint(1, 5), rng.choice((2, 7, 20))
        for number in range(rng.randint(40, 140)):
            time += rng.choice((0, 1, 2, 3, 10)) * SECOND
            events.append(("left", f"k{rng.randrange(key_count)}", [number], time))
        # One record in each partition expires all other keys.
        closing_keys = {partition_of_key(f"{CLOSING}{number}".encode(), partition_count): f"{CLOSING}{number}" for number in range(99)}
        events += [("left", key, [-1], time + 1_000 * SECOND) for key in closing_keys.values()]
        options = {"ttl": rng.choice((3, 20, 60)) * SECOND, "before": rng.choice(("nothing", "repartition", "batches", "async"))}
        return Case(partition_count, [("count", options)], events)

    def build(self, app, case):
        async def unchanged(value):
            return value

        stream, options = app.stream("left", value=list), case.steps[0][1]
        if options["before"] == "repartition":
            stream = stream.select_key(lambda key, value: f"{key}/")
        elif options["before"] == "batches":
            stream = stream.map_batches(lambda values: values)
        elif options["before"] == "async":
            stream = stream.map_values_async(unchanged)
        counts = stream.group_by_key().count(Materialized("counts", ttl=options["ttl"]), emit="each")
        counts.map_values(json.dumps).to(OUTPUT, key=str, value=str)

    def expected_results(self, case):
        ttl, updates, latest = case.steps[0][1]["ttl"], [], {}
        for _, key, _, time in case.events:
            count, updated = latest.get(key, (0, time))
            if updated + ttl <= time:
                count = 0
                updates.append((key, None))
            latest[key] = count + 1, time
            updates.append((key, count + 1))
        return _numbered([*updates, *((key, None) for key in latest)])

    def simplest_first(self, result):
        return result[1]

    def differences(self, expected, output):
        found = _numbered((key.removesuffix("/"), count) for key, count in output)
        return list(expected - found), list(found - expected)


def _numbered(updates):
    """Only the order of each key's updates is defined."""
    numbers, numbered = Counter(), set()
    for key, count in updates:
        if not key.startswith(CLOSING):
            numbers[key] += 1
            numbered.add((key, numbers[key], count))
    return numbered
