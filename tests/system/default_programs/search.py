"""Runs the comparison of programs with no options on many seeds.

python -m tests.system.default_programs.search --first 1000 --seeds 200

Each program must give the right result or raise. Only records that retention has deleted are excused.
"""

import argparse
import secrets
import shutil
import sys
import tempfile
from collections import Counter
from pathlib import Path

from tests.system.default_programs import expected
from tests.system.default_programs.comparison import compare


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--first", type=int, default=secrets.randbelow(10**9))
    parser.add_argument("--seeds", type=int, default=200)
    options = parser.parse_args()
    counts = Counter()
    for seed in range(options.first, options.first + options.seeds):
        folder = Path(tempfile.mkdtemp(prefix=f"odradek-programs-{seed}-"))
        try:
            events, stopped = compare(seed, folder)
        except expected.Wrong as error:
            counts["wrong"] += 1
            print("WRONG:", error, *error.__notes__, flush=True)
            continue
        shutil.rmtree(folder)
        counts.update([*events, "stopped" if stopped else "right"])
        print(f"seed {seed}:", "Streams has stopped with an exception" if stopped else "right", flush=True)
    print(dict(sorted(counts.items())))
    return counts["wrong"] > 0


if __name__ == "__main__":
    sys.exit(main())
