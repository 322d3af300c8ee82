"""Compares two sets of change records, and groups the differences by cause."""

import json
import re
import tomllib
from collections import Counter
from itertools import zip_longest
from pathlib import Path

DIFFERENCES = tomllib.loads((Path(__file__).parents[3] / "tools" / "cdc_differences.toml").read_text())
LISTED = DIFFERENCES["difference"]
ABSENT = "<absent>"
CLOCKS = ("ts_ms", "ts_us", "ts_ns")


def _blank(fields, names):
    fields.update({name: type(fields[name]).__name__ for name in names if name in fields})


def _schema(schema):
    return schema and schema | ({"fields": {one["field"]: _schema(one) for one in schema["fields"]}} if "fields" in schema else {})


def comparable(record):
    """Of the processing time, the run ID and the position of a snapshot, which depend on the session, only the type remains."""
    key, value = (json.loads(text or "{}") for text in record[:2])
    event, headers = value.get("payload"), dict(record[2])
    if event and "op" in event:
        _blank(event, CLOCKS)
        _blank(event["source"], (*CLOCKS, "lsn", "txId", "sequence", "pos") if event["op"] == "r" else ())
    _blank(headers, ["__debezium.context.runId"])
    schemas = {"key-schema": _schema(key.get("schema")), "schema": _schema(value.get("schema"))}
    return {"key": key.get("payload"), "value": event, "headers": headers, **schemas}


def leaves(theirs, ours, path=()):
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in theirs | ours:
            yield from leaves(theirs.get(name, ABSENT), ours.get(name, ABSENT), path if name == "fields" else (*path, name))
        if theirs.keys() == ours.keys() and list(theirs) != list(ours):
            yield (*path, "order"), list(theirs), list(ours)
    elif json.dumps(theirs) != json.dumps(ours):
        yield path, theirs, ours


def _is_empty(record):
    return record[0] is None and record[1] is None


def pairs(theirs, ours):
    """The records side by side. A tombstone without a key has no partner."""
    yield from ((record, None) for record in theirs if _is_empty(record))
    yield from zip_longest([record for record in theirs if not _is_empty(record)], ours)


def differences(theirs, ours, columns):
    """(cause, text) of each difference. The text is `OPERATION PATH [COLUMN DEFINITION]: DEBEZIUM'S | OURS`."""
    if theirs is None or ours is None:
        kind = "tombstone without a key" if theirs and _is_empty(theirs) else None
        yield "record", f"- record []: {kind or (theirs and str(theirs[1])[-160:])} | {ours and str(ours[1])[-160:]}"
        return
    left = comparable(theirs)
    found = list(leaves(left, comparable(ours)))
    if theirs[0] != ours[0] and not any(path[0].startswith("key") for path, *_ in found):
        found.append((("key-bytes",), *(one[0].partition('"payload":')[2] for one in (theirs, ours))))
    for path, *pair in found:
        column = next((columns[name] for name in path if name in columns), "")
        where = ".".join("COLUMN" if name in columns else "row" if name in ("before", "after") else name for name in path)
        shown = " | ".join(json.dumps(one, ensure_ascii=False) for one in pair)
        yield f"{column.partition(' ')[0]} {where}", f"{(left['value'] or {}).get('op', '-')} {where} [{column}]: {shown}"


def report(run):
    """Print the shortest example of each cause that is not listed, and return whether there is none."""
    patterns = [one["pattern"] for one in LISTED if run["database"] in one["databases"] and "pattern" in one]
    counts, causes = Counter(), {}
    for topic, columns in run["topics"].items():
        for theirs, ours in pairs(run["debezium"][topic], run["odradek"][topic]):
            found = [(cause, f"{topic.partition('.')[0]} {text}") for cause, text in differences(theirs, ours, columns)]
            unlisted = [(cause, text) for cause, text in found if not any(re.match(pattern, text) for pattern in patterns)]
            counts["different" if unlisted else "equal" if not found else "with listed differences" if ours else "omitted as listed"] += 1
            counts["with other key bytes"] += bool(theirs and ours and theirs[0] != ours[0])
            counts["records"] += 1
            for cause, text in unlisted:
                causes.setdefault(cause, []).append(f"{topic.rpartition('.')[2]} {text}")
    for _, examples in sorted(causes.items()):
        print(f"{len(examples):5} {min(examples, key=len)[:300]}")
    print(f"{run['database']}, seed {run['seed']}: " + ", ".join(f"{count} {name}" for name, count in counts.most_common()))
    return counts["records"] > 0 and not causes
