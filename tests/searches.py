"""Runs the long searches of searches.toml. Each is also a target of the Makefile.

    make search NAME=simulate [SEED=N] [COUNT=N] [MINUTES=N]

Without NAME, it lists them, and whether each takes SEED and COUNT.
SEED defaults to a fresh one. MINUTES repeats the search with fresh seeds, and starts no round after that time.
"""

import argparse
import os
import random
import subprocess
import sys
import time
import tomllib
from itertools import groupby
from pathlib import Path
from typing import NamedTuple


class Search(NamedTuple):
    """A table of searches.toml."""

    group: str
    about: str
    recipe: str
    seed: str = ""
    count: str = ""
    default_count: int = 0

    @property
    def options(self):
        return " ".join(option.upper() for option in ("seed", "count") if getattr(self, option))


TABLES = tomllib.loads(Path(__file__).with_suffix(".toml").read_text(encoding="utf-8"))
BY_NAME = {name: Search(**table) for name, table in TABLES.items()}


def listing():
    lines = [__doc__]
    for heading, group in groupby(BY_NAME.items(), key=lambda item: item[1].group):
        lines += [f"{heading}:", *(f"  {name:<19}{search.options:<12}{search.about}" for name, search in group)]
    return "\n".join(lines)


def make_arguments(name, seed, count):
    search = BY_NAME[name]
    # A target inherits the variables of `make search`. That suits MINUTES, but some have their own meaning for the other two.
    variables = dict.fromkeys(("SEED", "COUNT"), "")
    if search.default_count:
        variables[search.seed] = f"{seed}:{seed + (count or search.default_count)}"
    else:
        variables |= {search.seed: seed, search.count: count or ""}
    return [name, *(f"{variable}={value}" for variable, value in variables.items() if variable)]


def exec_recipe(name):
    """bash replaces this process, so that Ctrl-C lets the search clean up. It prints each command."""
    variables = {"BIN": f"{os.environ['VENV']}/bin", "PYTHONPATH": os.pathsep.join(("src", "."))}
    os.execvpe("bash", ["bash", "-exc", BY_NAME[name].recipe], os.environ | variables)


def main(arguments, run=subprocess.call, now_s=time.monotonic):
    parser = argparse.ArgumentParser(usage="make search NAME=... [SEED=N] [COUNT=N] [MINUTES=N]")
    parser.add_argument("name", nargs="?", choices=BY_NAME)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--count", type=int)
    parser.add_argument("--minutes", type=float, default=0)
    parser.add_argument("--recipe", choices=BY_NAME, help=argparse.SUPPRESS)
    options = parser.parse_args(arguments)
    if options.recipe:
        exec_recipe(options.recipe)
    if options.name is None:
        print(listing())
        return 0
    for option in ("seed", "count"):
        if getattr(options, option) is not None and not getattr(BY_NAME[options.name], option):
            parser.error(f"{options.name} takes no {option.upper()}")
    end_s = now_s() + 60 * options.minutes
    seed = random.randrange(1 << 30) if options.seed is None else options.seed
    while True:
        words = make_arguments(options.name, seed, options.count)
        print("make", *(word for word in words if not word.endswith("=")), flush=True)
        exit_code = run([os.environ.get("MAKE", "make"), "--no-print-directory", *words])
        if exit_code or now_s() >= end_s:
            return exit_code
        seed = random.randrange(1 << 30)


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
