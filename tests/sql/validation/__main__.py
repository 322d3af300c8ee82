"""Runs ksqlDB's query validation tests.

ODRADEK_KSQL_CHECKOUT=path/to/ksql python -m tests.sql.validation [FILE...] [-k TEXT] [-v]
"""

import argparse
import fnmatch
import logging
import re
import sys
import textwrap
from collections import Counter, defaultdict

from tests.sql.validation import cases
from tests.sql.validation.running import differing_default, needs_java_function, run_case


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.sql.validation", description="Run ksqlDB's query validation tests.")
    parser.add_argument("files", nargs="*", metavar="FILE", help="file names without .json, or patterns such as 'array*'")
    parser.add_argument("-k", metavar="TEXT", default="", help="only the cases whose name contains this")
    parser.add_argument("-v", action="store_true", help="print the statements and the whole message of each failure")
    options = parser.parse_args()
    if (folder := cases.folder()) is None or not folder.is_dir():
        parser.error(f"set {cases.CHECKOUT_VARIABLE} to a checkout of github.com/confluentinc/ksql")
    logging.disable(logging.WARNING)
    patterns = [name.removesuffix(".json") for name in options.files] or ["*"]
    counts, by_cause, by_file = Counter(), defaultdict(list), Counter()
    by_default = Counter()
    for path in sorted(folder.glob("*.json")):
        if not any(fnmatch.fnmatchcase(path.stem, pattern) for pattern in patterns):
            continue
        for case in (case for case in cases.load(path) if options.k in case.name):
            if needs_java_function(case):
                counts["java"] += 1
            elif (failure := run_case(case)) is None:
                counts["passed"] += 1
            elif default := differing_default(case, failure):
                by_default[default] += 1
            else:
                by_cause[failure.cause].append((case, failure.detail))
                by_file[case.file] += 1
    for cause, failures in sorted(by_cause.items(), key=lambda item: -len(item[1])):
        print(f"\n== {len(failures)}: {cause}")
        for case, detail in failures:
            if options.v:
                print(f"{case.file}: {case.name}\n" + textwrap.indent("\n".join([*case.spec["statements"], detail]), "    "))
            else:
                summary = re.sub(r"\s+", " ", detail)[:300]
                print(f"{case.file}: {case.name}: {summary}")
    total = counts["passed"] + by_file.total() + by_default.total()
    for default, count in by_default.most_common():
        print(f"{count} pass only with ksqlDB's defaults: {default}")
    if by_file:
        print("\nfailures by file: " + ", ".join(f"{name} {count}" for name, count in by_file.most_common()))
    print(f"{counts['passed']} of {total} passed ({counts['passed'] / max(total, 1):.1%}); {counts['java']} more need a Java test function")
    return 1 if by_file or not total else 0


if __name__ == "__main__":
    sys.exit(main())
