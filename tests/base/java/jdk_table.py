"""Compares `odradek.base.java` with the JDK on generated cases.

    JAVA_HOME=JDK_21_OR_LATER python -m tests.base.java.jdk_table --count 10000
    JAVA_HOME=JDK_21_OR_LATER python -m tests.base.java.jdk_table --seed 1 --count 150 --write   # the table of the tests

A row is a kind, a pattern, an input, a zone or replacement, and the JDK's answer.
"""

import argparse
import json
import os
import random
import re
import struct
import subprocess
import sys
from collections import Counter
from datetime import UTC, datetime, timedelta
from pathlib import Path
from urllib.parse import quote, unquote_plus

from odradek.base.errors import SettingError
from odradek.base.java import date_time_formatter, numbers, regex
from odradek.base.java.simple_date_format import SimpleDateFormat
from odradek.sql.language.functions import regexes

TABLE = Path(__file__).with_name("jdk_table.jsonl")
EPOCH, MS = datetime(1970, 1, 1, tzinfo=UTC), timedelta(milliseconds=1)
ZONES = ["UTC", "Europe/Prague", "America/Los_Angeles", "Asia/Kolkata", "-03:30"]
DATES = "yyyy-MM-dd|yyyyMMdd|d.M.y|EEE, dd MMM yyyy|EEEE MMMM d yyyy G|yyyy-DDD|YYYY-'W'ww-E|yyyy-MM-W-E|yyyy-MM-F-E"
TIMES = "HH:mm:ss.SSS|HHmmss|h:mm a|K:m:s a|kk''mm|HH:mm:ss.S"
MEMBERS = r"a b A é É 1 _ 😀 \. \- \] \t \n \x41 \u00e9 \x{1F600} \ud83d\ude00 \0141 \cJ \Q.*\E \d \D \w \W \s \S \h \H \v \V"
PROPERTIES = r"\p{Alpha} \P{Lower} \p{Punct} \p{XDigit} \pL \p{Lu} \P{Ll} \p{IsGreek} \p{sc=Latin} \p{IsDigit}"


def timestamp(rng):
    days = rng.choice([rng.randint(-7, 7), rng.randrange(365)])
    ms = rng.choice([0, 43_200_000, rng.randrange(86_400_000)])
    return str((datetime(rng.randint(1960, 2090), 1, 1, tzinfo=UTC) + timedelta(days, milliseconds=ms) - EPOCH) // MS)


def date_pattern(rng, letters):
    return rng.choice(["-", " ", "'T'", "''"]).join(
        rng.choice(letters) * rng.choice([1, 1, 2, 2, 3, 4, 5]) for _ in range(rng.randint(1, 2))
    )


def member(rng):
    return rng.choice(rng.choice([MEMBERS, MEMBERS, "a b A", PROPERTIES]).split())


def character_class(rng, depth):
    members = [rng.choice([member(rng), member(rng), "a-z", "0-Z"]) for _ in range(rng.randint(1, 3))]
    nested = rng.choice(["", "&&"]) + character_class(rng, depth - 1) if depth and rng.random() < 0.4 else ""
    return f"[{rng.choice(['', '', '^'])}{''.join(members)}{nested}]"


def expression(rng, depth):
    parts = []
    for _ in range(rng.randint(1, 3)):
        roll = rng.random()
        if roll < 0.12:
            parts.append(rng.choice(["^", "$", r"\b", r"\B", r"\A", r"\z", r"\Z", r"\R", "|", " ", "(?<!a)", r"(a)\1", "a*+", "(?-i)"]))
        elif roll < 0.3 and depth:
            opening = rng.choice(["(", "(", "(?:", "(?i:", f"(?<n{rng.randrange(10**6)}>", "(?=", "(?>"])
            parts.append(f"{opening}{expression(rng, depth - 1)}){rng.choice(['', '?'])}")
        else:
            atom = character_class(rng, 2) if roll < 0.55 else "." if roll < 0.62 else member(rng)
            parts.append(atom + rng.choice(["", "", "+", "*", "?", "+?", "{1,2}"]))
    return "".join(parts)


def rows(seed, count):
    rng = random.Random(seed)
    cases, printed = [], []
    for _ in range(count):
        for kind, code, size, bits in (("double", "d", 8, 1023), ("float", "f", 4, 149)):
            short = float(f"{rng.randint(-999, 999)}e{rng.randint(-12, 24)}")
            value = rng.choice([struct.unpack(code, rng.randbytes(size))[0], 2.0 ** rng.randint(-bits, bits), short])
            cases.append([kind, "", json.dumps(value), ""])
        cases.append(["simple format", date_pattern(rng, "GyYMLwWDdFEuaHkKhmsSzZXQ"), timestamp(rng), ""])
        cases.append(["formatter format", date_pattern(rng, "GuyYDMLdgQqwWEecFahKkHmsSAnNVzOXxZ"), timestamp(rng), rng.choice(ZONES)])
        whole = f"{rng.choice(DATES.split('|'))} {rng.choice(TIMES.split('|'))}{rng.choice(['', 'XXX', ' Z', ' z'])}"
        printed.append(["formatter format", whole, timestamp(rng), rng.choice(ZONES)])
        pattern = rng.choice(["", "", "", "(?i)", "(?iu)", "(?s)", "(?m)", "(?x)", "(?d)", "(?U)"]) + expression(rng, 1)
        text = "".join(rng.choices([*"aabbABzéÉλ1٣_-.*] \t\n\r\x0b\xa0\u2028😀", "\r\n"], k=rng.randint(0, 8)))
        replacement = rng.choice(["<$0>"] * 6 + ["<$1>", r"\$$12"])
        cases += [[engine, pattern, text, replacement] for engine in ("re", "RE2")]
    for _, pattern, _, zone, text in with_answers(printed):
        damaged = rng.choice([text] * 5 + [text + " x", text[: rng.randrange(len(text))]])
        cases += [["simple parse", pattern, damaged, ""], ["formatter parse", pattern, damaged, zone]]
    return with_answers(cases)


def with_answers(cases):
    command = [Path(os.environ["JAVA_HOME"], "bin/java") if "JAVA_HOME" in os.environ else "java", TABLE.with_name("JdkAnswers.java")]
    lines = "".join("\t".join(map(quote, case)) + "\n" for case in cases)
    answers = subprocess.run(command, input=lines, stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()
    return [[*case, unquote_plus(answer)] for case, answer in zip(cases, answers, strict=True)]


def our_answer(kind, pattern, text, extra):
    try:
        match kind:
            case "double" | "float":
                return (numbers.format_double if kind == "double" else numbers.format_float)(float(text))
            case "simple format":
                return SimpleDateFormat(pattern).format(EPOCH + int(text) * MS)
            case "simple parse":
                return str((SimpleDateFormat(pattern).parse(text) - EPOCH) // MS)
            case "formatter format":
                return date_time_formatter.format_timestamp(int(text), pattern, extra)
            case "formatter parse":
                return str(date_time_formatter.parse_timestamp(text, pattern, extra))
        found = (regex.compile_pattern if kind == "re" else regexes.compiled)(pattern).search(text)
        return text if found is None else text[: found.start()] + regex.expand(found, extra) + text[found.end() :]
    except ValueError, SettingError, re.error:
        return "error"


def verdict(row):
    """Returns "agree", "DIFFERENT", or the name of a difference that docs/java-patterns.md lists."""
    kind, pattern, text, extra, expected = row
    ours = our_answer(kind, pattern, text, extra)
    if ours == expected:
        return "agree"
    listed = {
        "Inside a character": r"\B" in pattern and ("😀" in text or (kind == "RE2" and not text.isascii())),
        "Letter counts": expected == "error"
        and re.search(
            {"simple format": "XXXX", "formatter format": "(?<!V)V(?!V)|(?<!c)cc(?!c)|(?<!O)OOO?(?!O)"}.get(kind, "(?!)"), pattern
        ),
        "IST": "parse" in kind and "IST" in text,
        "Offsets": kind == "simple parse" and expected == "error" and pattern[-1] in "zZX" and re.search(r"[+-]\d[\d:]*(?: x)?$|UT$", text),
        "Open groups": kind == "re" and ours == "error" and re.search(r"\((?:\?<n|(?!\?)).*\(a\)\\1.*\)", pattern),
        "Backtracking": kind == "RE2" and ours == "error" and re.search(r"\(\?(?:[=>]|<!)|\\1|\*\+", pattern),
        "Line ends": kind == "RE2" and re.search(r"\$|\\Z|\(\?m\).*(?<!\[)\^", pattern) and re.search("[\n\r\u2028]|^$", text),
        "Unicode flag": ours == "error"
        and re.search(r"\(\?U\).*(?:Alpha|Lower|Punct|XDigit" + (r"|\\[bB])" if kind == "RE2" else ")"), pattern),
    }
    return next((name for name, applies in listed.items() if applies), "DIFFERENT")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, default=random.randrange(10**9))
    parser.add_argument("--count", type=int, default=2_000, help="cases of each kind")
    parser.add_argument("--write", action="store_true")
    options = parser.parse_args()
    print("seed", options.seed)
    table = sorted(rows(options.seed, options.count), key=lambda row: (row[0], len(row[1] + row[2])))
    if options.write:
        TABLE.write_text("".join(json.dumps(row) + "\n" for row in table))
    counts = Counter()
    for row in table:
        counts[row[0], (result := verdict(row))] += 1
        if result == "DIFFERENT" and counts[row[0], result] <= 12:
            print(row, "ours:", repr(our_answer(*row[:4])))
    for (kind, result), count in sorted(counts.items()):
        print(f"{kind}: {result} {count}")
    return any(result == "DIFFERENT" for _, result in counts)


if __name__ == "__main__":
    sys.exit(main())
