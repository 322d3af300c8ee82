"""Applies Kafka's transformations and ours to the same generated records, between two JsonConverters, and compares the results."""

import argparse
import json
import logging
import os
import random
import re
import subprocess
import sys
from collections import Counter
from decimal import Decimal
from itertools import zip_longest
from pathlib import Path

from odradek.base.errors import SettingError
from odradek.connect.converters.choice import header_converter_for
from odradek.connect.converters.json_converter import JsonConverter, JsonSettings
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import STRING
from odradek.connect.plugin.settings import settings_from
from odradek.connect.transforms.chain import transformation_of
from tests.connect.differential.compare import ABSENT, DIFFERENCES
from tests.connect.differential.servers import class_path
from tests.connect.differential.transformation_cases import generate


def recent_java():
    """Before JDK 19, some floats were printed with a needless digit."""
    for home in (Path(os.environ.get("JAVA_HOME", "/")), *Path("/usr/lib/jvm").glob("*")):
        if (home / "release").exists() and int(re.search(r'JAVA_VERSION="(\d+)', (home / "release").read_text())[1]) >= 19:
            return home / "bin" / "java"
    return None


def kafka_results(cases):
    program = Path(__file__).with_name("KafkaTransformations.java")
    options = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dorg.slf4j.simpleLogger.defaultLogLevel=off"]
    locale = ["-Duser.timezone=UTC", "-Duser.language=en", "-Duser.country=US"]
    command = [recent_java() or sys.exit("set JAVA_HOME to JDK 19 or later"), *options, *locale, "-cp", class_path(), program]
    return json.loads(subprocess.check_output(command, input=json.dumps(cases).encode()))


def _decoded(data):
    return '"<no bytes>"' if data is None else data.decode()


def our_result(case):
    converter, text = JsonConverter(settings_from(JsonSettings, case["converter"])), header_converter_for({}, {})
    try:
        step = transformation_of(case["type"], case["settings"], "")
        value, schema = converter.read("", case["data"] and case["data"].encode(), ())
        given = ConnectRecord(
            case["topic"], value, value, partition=1, offset=2, timestamp=case["time"], key_schema=schema, value_schema=schema
        )
        if (made := step.apply(given.with_headers([ConnectHeader("a", "first", STRING)]))) is None:
            return {}
        return {
            "topic": made.topic,
            "headers": {f"{index}{one.key}": _decoded(text.write("", *one)) for index, one in enumerate(made.headers)},
            "key": _decoded(converter.write("", made.key, made.key_schema, [])),
            "value": _decoded(converter.write("", made.value, made.value_schema, [])),
        }
    except (DataError, SettingError) as error:
        return {"error": str(error)}


def _leaves(theirs, ours, path=""):
    """Numbers are compared by their exact value, and objects without their order, which in Java is that of a HashMap."""
    if isinstance(theirs, dict) and isinstance(ours, dict):
        for name in theirs | ours:
            yield from _leaves(theirs.get(name, ABSENT), ours.get(name, ABSENT), f"{path}.{name}")
    elif isinstance(theirs, list) and isinstance(ours, list):
        for pair in zip_longest(theirs, ours, fillvalue=ABSENT):
            yield from _leaves(*pair, path)
    elif theirs != ours or isinstance(theirs, bool) != isinstance(ours, bool):
        yield path[1:], theirs, ours


def differences(theirs, ours):
    """Two failures agree."""
    if "error" in theirs or "error" in ours:
        return [] if theirs.keys() == ours.keys() else [("error", theirs.get("error"), ours.get("error"))]
    parsed = (one | {part: json.loads(one[part], parse_float=Decimal) for part in ("key", "value") if one} for one in (theirs, ours))
    return list(_leaves(*parsed))


def _rounds_before_1970(case):
    """Whether a TimestampConverter with a precision gets a negative number that is not a whole count of the larger unit."""
    unit = {"seconds": 1_000, "microseconds": 1_000, "nanoseconds": 1_000_000}.get(case["settings"].get("unix.precision"))
    value, schema = json.loads(case["data"] or "null"), {}
    if value and case["converter"]["schemas.enable"] == "True":
        value, schema = value["payload"], value["schema"]
    if unit and isinstance(value, dict):
        name = case["settings"]["field"]
        value, schema = value.get(name), next((one for one in schema.get("fields", ()) if one["field"] == name), {})
    value = schema.get("default") if value is None else value
    return bool(unit and type(value) is int and value < 0 and value % unit)


def run(seed, count):
    """Print the shortest example of each cause that is not listed, and return whether there is none."""
    print(f"seed {seed}", flush=True)
    rng, counts, causes = random.Random(seed), Counter(), {}
    cases = [generate(rng) for _ in range(count)]
    for case, theirs in zip(cases, kafka_results(cases), strict=True):
        name = case["type"].rpartition(".")[2].partition("$")[0] + "(before 1970)" * _rounds_before_1970(case)
        found = [
            f"{name} {path}: " + " | ".join(json.dumps(one, ensure_ascii=False, default=str) for one in pair)
            for path, *pair in differences(theirs, our_result(case))
        ]
        unlisted = [text for text in found if not any(re.match(one["pattern"], text) for one in DIFFERENCES["transformation"])]
        counts["different" if unlisted else "with listed differences" if found else "fail in both" if "error" in theirs else "equal"] += 1
        for text in unlisted[:1]:
            cause = re.sub(r"org\.apache\S+|\b(key|value|.)\b|[\W\d]", "", text)[:50]
            causes.setdefault(cause, []).append(f"{text}\n      {case['settings']} {case['converter']} {case['data']}")
    for _, examples in sorted(causes.items()):
        print(f"{len(examples):5} {min(examples, key=len)}")
    print(f"{count} transformations: " + ", ".join(f"{number} {name}" for name, number in counts.most_common()))
    return not causes


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 32))
    parser.add_argument("--count", type=int, default=20_000)
    logging.disable(logging.WARNING)
    sys.exit(not run(**vars(parser.parse_args())))
