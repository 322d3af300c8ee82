"""Compares the two drivers' results for a case, and shrinks a case that differs."""

import difflib
import json
from operator import itemgetter

from tests.streams.differential import python_driver


def difference(case, java):
    """Describe the first difference between Java's result and ours, or return None.

    Where Java fails, as on a null key in its grace buffer, we may continue. Only the results before its failure are compared.
    """
    if "description" not in java:
        return None
    ours = python_driver.run(case)
    if "description" not in ours:
        return f"only we reject the topology:\n{ours['error']}"
    expected, actual = _normalized(java["description"]), _normalized(ours["description"])
    if expected != actual:
        return "describe() differs:\n" + "\n".join(difflib.unified_diff(expected, actual, "java", "python", lineterm="", n=2))
    changelogs = {topic: _without_common_settings(settings) for topic, settings in java["changelogs"].items()}
    if changelogs != ours["changelogs"]:
        return f"the changelog topics differ:\n  java   {changelogs}\n  python {ours['changelogs']}"
    # For a cogroup, Java constrains the topics before the repartitioning, and we constrain those that the operator reads.
    has_cogroup = any(step["op"] == "cogroup" for step in case["steps"])
    for group in [] if has_cogroup else java["copartition_groups"]:
        if len(group) > 1 and not any(set(group) <= each for each in ours["copartition_groups"]):
            return f"the co-partition groups differ:\n  java   {java['copartition_groups']}\n  python {ours['copartition_groups']}"
    stream_times = {}
    for number, produced in enumerate(java["outputs"]):
        if number == len(ours["outputs"]):
            return f"only we fail on record {number}:\n{ours['error']}"
        for topic in sorted({*produced, *ours["outputs"][number]}):
            expected, actual = produced.get(topic, []), ours["outputs"][number].get(topic, [])
            if topic in ours["history"]:
                expected = list(_accepted_versions(expected, ours["history"][topic], stream_times, topic))
            if topic in ours["suppression_changelogs"]:
                # Java logs the keys that changed since the last commit in hash order.
                expected, actual = sorted(expected, key=itemgetter(0)), sorted(actual, key=itemgetter(0))
            if topic in ours["flushed_on_close"] and len(actual) > len(expected):
                # We flush the cache when a window closes, so we log a value that the same input record then replaces. See docs/streams.md.
                actual = [record for index, record in enumerate(actual) if record[0] not in map(itemgetter(0), actual[index + 1 :])]
            if len(expected) != len(actual) or not all(map(_is_same_record, expected, actual)):
                return f"topic {topic} differs after record {number}:\n  java   {_readable(expected)}\n  python {_readable(actual)}"
    return None


def _normalized(description):
    """Java prints the address of a topic function, and sorts each node's neighbors by sizes that it is still computing."""
    lines = [line.partition("(extractor class")[0] for line in description.splitlines()]
    return [line[:10] + ", ".join(sorted(line[10:].split(", "))) if line.lstrip()[:3] in ("-->", "<--") else line for line in lines]


def _without_common_settings(settings):
    return {name: value for name, value in settings.items() if name != "message.timestamp.type"}


def _accepted_versions(records, history_ms, stream_times, topic):
    """Java also logs the writes that a versioned store rejects, which we deliberately do not."""
    for record in records:
        stream_times[topic] = max(stream_times.get(topic, -1), record[2])
        if record[2] >= stream_times[topic] - history_ms:
            yield record


def _is_same_record(expected, actual):
    """Where Java leaves the timestamp to the producer, any timestamp is right."""
    return expected == actual or (expected[2] is None and expected == [*actual[:2], None, actual[3]])


def _readable(records):
    return [(*(None if part is None else bytes.fromhex(part) for part in record[:2]), *record[2:]) for record in records]


def shrink(case, run_java):
    """Remove steps, records and options while the case still differs. Returns the smallest case and its difference."""
    found = difference(case, run_java(case))
    has_shrunk = True
    while has_shrunk:
        has_shrunk = False
        for smaller in _smaller_cases(case):
            if smaller_difference := difference(smaller, run_java(smaller)):
                case, found, has_shrunk = smaller, smaller_difference, True
                break
    return case, found


def _smaller_cases(case):
    steps, records = case["steps"], case["records"]
    used = {step.get(field) for step in steps for field in ("of", "other")}
    for step in reversed(steps):
        if step["id"] not in used and len(steps) > 1:
            rest = [each for each in steps if each is not step]
            topics = {each["topic"] for each in rest if "topic" in each and "of" not in each}
            yield case | {"steps": rest, "records": [record for record in records if "topic" not in record or record["topic"] in topics]}
    size = len(records)
    while size:
        for start in reversed(range(0, len(records), size)):
            yield case | {"records": records[:start] + records[start + size :]}
        size //= 2


def report(case, found):
    lines = [json.dumps(item) for item in (case["settings"], *case["steps"], *case["records"])]
    return "\n  ".join([f"seed {case['seed']} ({case['focus']}): {found}", *lines])
