"""Compares `emit="each"` and expiring keys with plain loops, under random caches, commits, restarts and restorations.

python -m tests.streams.plain_loop.updates [FIRST_SEED [COUNT]]
"""

import random
import sys
import tempfile
from collections import Counter, defaultdict
from contextlib import closing
from pathlib import Path

from odradek.streams import Materialized, Streams, hopping, session, sliding
from odradek.streams.backends.sqlite import SqliteDatabase
from odradek.streams.processors.task import Task
from odradek.streams.stores.backend import MemoryBackend
from odradek.streams.testing.driver import TestDriver
from tests.streams.plain_loop.update_runs import check_runtime

KEYS = ("a", "b", "a\0", "ü", "", "k5", "k6")


class ProductionLikeDriver(TestDriver):
    """Commits only now and then, so that caches hold updates. `restart` keeps the local state, or restores it from the changelogs."""

    def __init__(self, app, rng, database):
        super().__init__(app.topology(), {"statestore.cache.max.bytes": rng.choice((0, 1_500, 1 << 20, 1 << 20))})
        self.rng, self.database, self.commit_chance = rng, database, rng.choice((0, 0.05, 0.5))
        self.changelogs = defaultdict(list)
        self.backends = defaultdict(MemoryBackend)
        self.task.environment.open_backend = self._backend
        self.restart(loses_state=False)

    def _backend(self, spec):
        return self.backends[spec.name] if self.database is None else self.database.backend(spec.name)

    def _commit(self, task, *, must_flush=False):
        if must_flush or self.rng.random() < self.commit_chance:
            task.flush()
        for topic, _, key, value, timestamp, headers, _ in task.take_output():
            record = self._append(topic, 0, key, value, timestamp, headers)
            self._unread[topic].append(record)
            self.changelogs[topic].append(record)
            self._deliver(record)

    def finish(self):
        for _ in range(2):
            self._commit(self.task, must_flush=True)
            self._process_all()
        self._commit(self.task, must_flush=True)

    def restart(self, *, loses_state):
        self.finish()
        old = self.task
        if loses_state:
            for spec in old.sub_topology.stores.values():
                self._backend(spec).delete_range(b"", b"\xff\xff")
        self.task = Task(old.topology, old.sub_topology, 0, old.environment)
        self.task.context.offset_metadata.update(old.context.offset_metadata)
        for name in self.task.stores if loses_state else ():
            self.task.restore(name, self.changelogs[old.topology.changelog_topic(name)])
        self.task.start()


def run(app, rng, events, after_each=lambda driver, number: None):
    """Return the key, the value and the timestamp of each record, by topic."""
    with tempfile.TemporaryDirectory() as directory, closing(SqliteDatabase(Path(directory), app.topology().stores)) as database:
        driver = ProductionLikeDriver(app, rng, rng.choice((database, None)))
        for number, (topic, key, value, time) in enumerate(events):
            driver.send(topic, value, key=key, timestamp=time)
            after_each(driver, number)
            if rng.random() < 0.03:
                driver.restart(loses_state=rng.random() < 0.5)
        driver.finish()
        topics = [topic for topic in driver.written_topics() if not topic.startswith("app-")]
        return defaultdict(list, {topic: [(each.key, each.value, each.timestamp) for each in driver.read(topic)] for topic in topics})


def generate_events(rng, topics):
    events, time, disorder, keys = [], 100, rng.choice((0, 0, 4, 40)), KEYS[: rng.randint(1, len(KEYS))]
    for _ in range(rng.randint(20, 120)):
        time += rng.choice((0, 1, 1, 2, 5, 5, rng.choice((5, 60))))
        events.append((rng.choice(topics), rng.choice(keys), rng.randint(1, 9), time - rng.randint(0, disorder)))
    return events


def latest(records):
    return {key: value for key, value in {key: value for key, value, _ in records}.items() if value is not None}


def check_each_update(seed):
    rng, app = random.Random(seed), Streams("app")
    kind = rng.choice(("plain", "hopping", "hopping", "session", "sliding", "regrouped", "cogroup"))
    size, grace, events = rng.choice((4, 10, 30)), rng.choice((0, 5, 1_000)), generate_events(rng, ["in"])
    advance = rng.choice((1, 3, size))
    if kind == "sliding":
        # The results of a sliding window are defined here only for input in order.
        events = [(*event[:3], 100 + 3 * number + number % 2) for number, event in enumerate(events)]
    if kind == "regrouped":
        table = app.table("in", value=int).group_by(lambda value: (str(value % 2), value), key=str, value=int).count(emit="each")
    else:
        grouped = app.stream("in", value=int).group_by_key()
        windows = {"hopping": hopping(size, advance, grace=grace), "session": session(size, grace=1_000)}
        windows["sliding"] = sliding(size, grace=grace)
        if kind == "cogroup":
            table = grouped.cogroup(lambda value, total: total + value).aggregate(int, emit="each")
        else:
            table = _summed(rng, grouped.windowed_by(windows[kind], emit="each") if kind in windows else grouped, kind)
    if rng.random() < 0.5:
        table = table.map_values(lambda total: total, "copy", value=int)
    table.to_stream().select_key(lambda key, total: key if isinstance(key, str) else repr(tuple(key))).to("out", key=str, value=int)
    found = [record[:2] for record in run(app, rng, events)["out"]]
    expected = list(_each_update(kind, events, size, advance, grace))
    if kind == "sliding":
        found, expected = Counter(found), Counter(expected)
    assert found == expected, (seed, kind)


def _summed(rng, grouped, kind):
    """The aggregates are numbers, dicts, and lists that are modified in place."""
    style = rng.randrange(3)
    if style == 0:
        return grouped.reduce(lambda total, value: total + value, emit="each" if kind == "plain" else "update")
    if style == 1:
        return grouped.sum(emit="each")

    def append(value, values):
        values.append(value)
        return values

    merger = (lambda first, second: first + second) if kind == "session" else None
    return grouped.aggregate(list, append, merger=merger, emit="each").map_values(lambda values: sum(values))


def _each_update(kind, events, size, advance, grace):
    totals, rows, sessions, now = Counter(), {}, defaultdict(list), 0
    for number, (_, key, value, time) in enumerate(events):
        now = max(now, time)
        if kind == "hopping":
            for start in range(0, time + 1, advance):
                if start + size > max(time, now - grace):
                    totals[key, start] += value
                    yield repr((key, start, start + size)), totals[key, start]
        elif kind == "session":
            merged = sorted(each for each in sessions[key] if each[0] - size <= time <= each[1] + size)
            start, end = min([time, *(each[0] for each in merged)]), max([time, *(each[1] for each in merged)])
            total = value + sum(each[2] for each in merged)
            sessions[key] = [*(each for each in sessions[key] if each not in merged), (start, end, total)]
            yield from ((repr((key, *each[:2])), None) for each in merged if start != end)
            yield repr((key, start, end)), total
        elif kind == "sliding":
            own = [event for event in events[: number + 1] if event[1] == key]
            for start in {start for event in own for start in (event[3] - size, event[3] + 1) if start <= time <= start + size}:
                yield repr((key, start, start + size)), sum(event[2] for event in own if event[3] >= start)
        elif kind == "regrouped":
            old_group, rows[key] = rows.get(key), str(value % 2)
            for group in dict.fromkeys(filter(None, (old_group, rows[key]))):
                yield group, list(rows.values()).count(group)
        else:
            totals[key] += value
            yield key, totals[key]


def check_expiry(seed):
    rng, app = random.Random(seed), Streams("app")
    kind, ttl, is_each = rng.choice(("table", "to_table", "reduce", "sum")), rng.choice((1, 7, 25, 90)), rng.random() < 0.5
    is_aggregate, events = kind in ("reduce", "sum"), generate_events(rng, ["in", "in", "in", "lookups", "other"])
    events = [(topic, key, None if topic == "in" and kind != "sum" and value == 9 else value, time) for topic, key, value, time in events]
    store, emit = Materialized("rows", ttl=ttl, caching=is_aggregate or not is_each), "each" if is_each else "update"
    if kind == "table":
        table = app.table("in", store, value=int)
    elif kind == "to_table":
        table = app.stream("in", value=int).to_table(store)
    elif kind == "sum":
        table = app.stream("in", value=int).group_by_key().sum(store=store, emit=emit)
    else:
        table = app.stream("in", value=int).group_by_key().reduce(lambda total, value: total + value, store, emit=emit)
    table.to("updates", value=int)
    app.stream("lookups", value=int).left_join(table, lambda _, row: row or 0).to("found", value=int)
    app.table("other", value=int).join(table, lambda other, row: 1_000 * row + other).to("joined", value=int)
    table.group_by(lambda row: ("all", row), key=str, value=int).reduce(int.__add__, int.__sub__).to("total", value=int)
    if has_copy := rng.random() < 0.3:
        table.map_values(lambda row: row, "copy", value=int)
    updates, lookups, snapshots, others = _expiry_loop(events, ttl, is_aggregate)

    def compare_store(driver, number):
        assert {key: row for key in KEYS if (row := _read(driver, "rows", key)) is not None} == snapshots[number], (seed, number)
        if has_copy:
            gone = snapshots[number - 1].keys() - snapshots[number].keys() - {events[number][1]} if number else ()
            assert [key for key in gone if _read(driver, "copy", key) is not None] == [], (seed, number)
        if rng.random() < 0.05:
            assert driver.table("rows") == snapshots[number], (seed, number)

    found, rows = run(app, rng, events, compare_store), snapshots[-1]
    assert latest(found["updates"]) == rows, seed
    assert not is_each or found["updates"] == updates, seed
    assert [record[:2] for record in found["found"]] == lookups, seed
    assert latest(found["joined"]) == {key: 1_000 * rows[key] + other for key, other in others.items() if key in rows}, seed
    assert latest(found["total"]).get("all", 0) == sum(rows.values()), seed


def _read(driver, store, key):
    value = driver.store(store).get(key)
    return value["sum"] if isinstance(value, dict) else value


def _expiry_loop(events, ttl, is_aggregate):
    rows, others, now, updates, lookups, snapshots = {}, {}, 0, [], [], []
    for topic, key, value, time in events:
        now = max(now, time)
        for updated, expired_key in sorted((row[1], each) for each, row in rows.items() if row[1] + ttl <= now):
            del rows[expired_key]
            updates.append((expired_key, None, updated + ttl))
        if topic == "lookups":
            lookups.append((key, rows.get(key, (0,))[0]))
        elif topic == "other":
            others[key] = value
        elif value is None:
            if not is_aggregate:
                rows.pop(key, None)
                updates.append((key, None, time))
        else:
            if is_aggregate and key in rows:
                value, time = rows[key][0] + value, max(rows[key][1], time)
            if time + ttl > now:
                rows[key] = value, time
                updates.append((key, value, time))
            elif rows.pop(key, None):
                updates.append((key, None, time))
        snapshots.append({each: row[0] for each, row in rows.items()})
    return updates, lookups, snapshots, others


if __name__ == "__main__":
    import logging

    logging.disable(logging.WARNING)
    first = int(sys.argv[1]) if sys.argv[1:] else random.randrange(1 << 30)
    count = int(sys.argv[2]) if sys.argv[2:] else 1_000
    print(f"seeds {first} to {first + count - 1}")
    for each_seed in range(first, first + count):
        check_each_update(each_seed)
        check_expiry(each_seed)
        if each_seed % 10 == 0:
            check_runtime(each_seed)
