"""The oracle: applies the second version's stateful operator to the whole input, with plain loops.

Each record passes the stateless steps of the version that read it. After a rebuild, the second version has read all of them.
"""

import json
from collections import Counter

from tests.streams.edits.programs import AGGREGATIONS, LEFT, RIGHT, SECOND, TABLES
from tests.streams.plain_loop.loops import windows_of


def differences(pair, outputs, twin_outputs, *, is_rebuilt):
    """`outputs` has the pairs of a label and a value that each version has written. Return the missing and the unexpected results."""
    version = pair.second
    readers = (version if is_rebuilt else pair.first, version)
    events = [(event, reader) for phase, reader in zip(pair.phases, readers, strict=True) for event in phase if event.row["id"] > 0]
    new_ids = {event.row["id"] for event, _ in events if is_rebuilt or event in pair.phases[1]}
    lefts = [row for event, reader in events if event.topic == LEFT and not event.is_late and (row := _stepped(event, reader, version))]
    rights = [_row(event, version) for event, _ in events if event.topic == RIGHT]
    earlier, later = ([(label, value) for label, value in part if not label.startswith("tick")] for part in outputs)
    earlier = [] if is_rebuilt else earlier
    if version.operator in (*AGGREGATIONS, *TABLES, "processor"):
        expected, found = _compare_latest(pair, lefts, rights, new_ids, earlier, later)
    else:
        expected, found = _compare_records(pair, lefts, rights, new_ids, earlier, later)
    if version.twin and version.operator not in TABLES:
        counts = Counter(event.key for event, _ in events if event.topic == LEFT and event.row["cents"] > 200)
        expected += [("twin", *item) for item in counts.items()]
        found += [("twin", *item) for item in dict(twin_outputs[1] if is_rebuilt else [*twin_outputs[0], *twin_outputs[1]]).items()]
    expected, found = Counter(map(json.dumps, expected)), Counter(map(json.dumps, found))
    return sorted(expected - found), sorted(found - expected)


def _row(event, version):
    has_vip = version.has_vip or version.model == "dict"
    return event.row | {"key": event.key, "time": event.time, "vip": True if has_vip else None}


def _stepped(event, reader, version):
    row = _row(event, version) | {"within": reader.size_s * SECOND}
    for kind, number in () if version.operator in TABLES else reader.steps:
        if kind == "filter" and not row["id"] % number:
            return None
        if kind == "map_values":
            row["cents"] += number
    return row


def _shown(row):
    return row and [row["id"], row["cents"], row["vip"]]


def _compare_latest(pair, lefts, rights, new_ids, earlier, later):
    """A result that no new record has changed may have the first version's form, but must exist."""
    version = pair.second
    results = dict(_table_rows(version, lefts, rights) if version.operator in TABLES else _aggregates(version, lefts + rights))
    found = {label: value for label, value in dict(earlier + later).items() if value}
    expected = []
    for label, (value, ids) in results.items():
        if value and not new_ids.isdisjoint(ids):
            expected.append((label, value))
        elif value and version.operator not in TABLES:
            expected.append((label, found.get(label, value) if label not in dict(later) else value))
        elif value and label in dict(later):
            expected.append((label, value))
    if version.operator in TABLES:
        # A table's row is computed again only when it changes.
        found = {label: value for label, value in found.items() if label in dict(later) or label in dict(expected)}
    if version.window == "session":
        # A session that was emitted when it closed is not retracted if a longer grace period extends it.
        found = {label: value for label, value in found.items() if label in results or label in dict(later)}
    found = list(found.items())
    if {pair.first.emit, version.emit} == {"close"}:
        found += [("emitted again", label) for label, count in Counter(label for label, _ in earlier + later).items() if count > 1]
    return expected, found


def _aggregates(version, rows):
    def group(row):
        return row["key"] if version.grouping == "key" else str(row["id"] % 3) if version.grouping.startswith("number") else row["city"]

    for key in {group(row) for row in rows}:
        own = [row for row in rows if group(row) == key]
        if version.window is None:
            yield key, _aggregate(version, own)
            continue
        size = version.size_s * SECOND
        advance = version.advance_s * SECOND if version.window == "hopping" else size
        for start, end in windows_of(sorted({row["time"] for row in own}), version.window, size, advance):
            if inside := [row for row in own if start <= row["time"] < end + (version.window in ("sliding", "session"))]:
                yield f"{key} {start} {end}", _aggregate(version, inside)


def _aggregate(version, rows):
    numbers = [row[version.field] for row in rows]
    by_operator = {
        "count": len(rows),
        "sum": sum(numbers),
        "summarize": {"figure": sum(numbers) if version.figure == "sum" else max(numbers), "count": len(rows)},
        "reduce": _shown(rows[0]),
    }
    return by_operator.get(version.operator, sum(row["cents"] for row in rows)), [row["id"] for row in rows]


def _table_rows(version, lefts, rights):
    left, right = ({row["key"]: row for row in rows} for rows in (lefts, rights))
    if version.table_filter and version.operator != "table_join":
        left = {key: row for key, row in left.items() if row["cents"] != 200}
    if version.operator == "regroup":
        for city in {row["city"] for row in left.values()}:
            rows = [row for row in left.values() if row["city"] == city]
            yield city, (sum(row[version.field] for row in rows), [row["id"] for row in rows])
        return
    how = version.how if version.operator == "table_join" else "join"
    for key in {*left, *right}:
        row = left.get(key)
        other = right.get(key) if version.operator == "table_join" else row and right.get(row[version.reference])
        if (row and other) or (row and how != "join") or how == "outer_join":
            yield key, ([_shown(row), _shown(other)], [side["id"] for side in (row, other) if side])


def _compare_records(pair, lefts, rights, new_ids, earlier, later):
    """The results with a new record must be equal. An old record that the first version held back must not be lost."""
    expected = [(rows[0]["key"] if rows[0] else rows[1]["key"], list(map(_shown, rows))) for rows in _records(pair.second, lefts, rights)]

    def ids(result):
        return {row[0] for row in result[1] if row}

    emitted = {number for result in earlier + later for number in ids(result)}
    was_outer = pair.first.operator == "join" and pair.first.how == pair.second.how != "join"
    held = [row["id"] for row in lefts] if was_outer or pair.second.operator == "lookup" else []
    lost = [("lost", number) for number in held if number not in emitted]
    return [result for result in expected if ids(result) & new_ids] + lost, [result for result in later if ids(result) & new_ids]


def _records(version, lefts, rights):
    size = version.size_s * SECOND
    if version.operator == "lookup":
        yield from ((left, right) for left in lefts for right in rights if left["key"] == right["key"])
    elif version.operator == "deduplicate":
        passed = {}
        for row in lefts:
            identity = row["key"], version.identity and row[version.identity]
            # A record is a duplicate of one that has really passed, which the version that read it has decided.
            if identity not in passed or row["time"] - passed[identity] > row["within"]:
                passed[identity] = row["time"]
                yield (row,)
    elif version.operator == "count_windows":
        for key in {row["key"] for row in lefts}:
            own = [row for row in lefts if row["key"] == key]
            yield from (own[start : start + version.count] for start in range(0, len(own) - version.count + 1, version.count_advance))
    else:
        after = size + version.advance_s * SECOND
        matches = [(left, right) for left in lefts for right in rights if left["key"] == right["key"]]
        matches = [(left, right) for left, right in matches if -size <= right["time"] - left["time"] <= after]
        yield from matches
        if version.how != "join":
            yield from ((left, None) for left in lefts if all(left is not match[0] for match in matches))
        if version.how == "outer_join":
            yield from ((None, right) for right in rights if all(right is not match[1] for match in matches))
