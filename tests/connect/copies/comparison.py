"""Compares database tables with their copies after generated histories of writes, migrations and incidents.

The copies are a view, an ad hoc query, a keyed Iceberg table and the JDBC sink. With repair, the topic itself is compared too.
Each must equal its table, or differ as tools/copy_differences.toml lists.
"""

import argparse
import os
import random
import re
import sys
import traceback
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from tests.connect.copies.history import History
from tests.connect.copies.playback import Playback
from tests.connect.copies.services import PARALLEL_MAX, running
from tests.connect.copies.verdicts import Verdict
from tests.support.polling import Deadline

# Waiting connectors and views use CPU time too, so more is slower on two cores.
PARALLEL = 8


class Result(NamedTuple):
    history: History
    verdicts: list[Verdict]
    statements: list[str]

    @property
    def faults(self):
        """The verdicts that are not accepted, by their symptom."""
        return {_symptom(one): one for one in self.verdicts if not one.is_accepted}


def _symptom(verdict):
    message = re.sub(r"\S*\d\S*|\(.*?\)", "_", verdict.messages[0].partition("\n")[0])[:70] if verdict.messages else ""
    return f"{'source' if verdict.outcome == 'source failed' else verdict.copy}, {verdict.outcome} {message}".strip()


def play(services, history, *, is_verbose=False):
    try:
        result = Result(history, *Playback(services, history).run())
    except Exception as error:
        result = Result(history, [Verdict("history", "not played", difference=traceback.format_exc(), messages=(repr(error),))], [])
    outcomes = ", ".join(
        f"{one.copy} {one.outcome}{f' ({one.listed})' if one.listed else '' if one.is_accepted else '!'}"
        for one in result.verdicts
        if one.outcome != "equal"
    )
    lines = [f"{history.seed} {history} -> {outcomes or 'equal'}"]
    if is_verbose:
        lines += [*result.statements, *(f"{one.copy}: {details(one)}" for one in result.verdicts if one.outcome != "equal")]
    print("\n  ".join(lines), flush=True)
    return result


def shrunk(services, symptom, result):
    """Remove each step without which the symptom remains."""
    for step in reversed(result.history.steps):
        candidate = play(services, replace(result.history, steps=tuple(one for one in result.history.steps if one != step)))
        if symptom in candidate.faults:
            result = candidate
    return result


def causes(pool, results, shrink):
    """Return symptoms, examples and counts. A cause covers the histories with its symptom and the steps of its example."""
    by_symptom = defaultdict(list)
    for result in sorted(results, key=lambda one: len(one.history.steps)):
        for symptom in result.faults:
            by_symptom[symptom].append(result)

    def of_symptom(symptom):
        left, found = by_symptom[symptom], []
        while left:
            example = shrink(symptom, left[0])
            kinds = {step.kind for step in example.history.steps}
            others = [one for one in left if not kinds <= {step.kind for step in one.history.steps}]
            found.append((symptom, example, len(left) - len(others)))
            left = others
        return found

    return [cause for found in pool.map(of_symptom, sorted(by_symptom)) for cause in found]


def details(verdict):
    return "\n    ".join(filter(None, (verdict.difference, *(one.partition("\n")[0][:500] for one in verdict.messages))))


def print_rates(results):
    counts = defaultdict(Counter)
    for history, verdicts, _ in results:
        for one in verdicts:
            note = one.listed or ("" if one.is_accepted else "NOT LISTED")
            counts["repair" if history.has_repair else "no repair", one.copy][f"{one.outcome} ({note})" if note else one.outcome] += 1
    for (mode, copy), outcomes in sorted(counts.items()):
        print(f"{mode}, {copy}: " + ", ".join(f"{count} {name}" for name, count in outcomes.most_common()))
    print(f"{sum(not one.faults for one in results)} of {len(results)} histories have no difference that is not listed")


def compare(histories, *, parallel=PARALLEL, minutes=float("inf"), shrinks=False, is_verbose=False, log=None):
    """Print the report, and return the results."""
    deadline = Deadline(minutes * 60)
    with running(has_mysql=any(one.database == "mysql" for one in histories), log=log) as services, ThreadPoolExecutor(parallel) as pool:
        results = list(filter(None, pool.map(lambda one: deadline.is_ahead and play(services, one, is_verbose=is_verbose), histories)))
        found = causes(pool, results, partial(shrunk, services) if shrinks else lambda _, result: result)
    for symptom, example, count in found:
        print(f"\n{count} x {symptom}\n    {example.history.arguments}  {example.history}")
        print(f"    {details(example.faults[symptom])}")
    print_rates(results)
    print(f"CPU time: {sum(os.times()[:2]):.0f} s here, and {sum(os.times()[2:4]):.0f} s in the servers")
    return results


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the first seed; default: a fresh one")
    parser.add_argument("--count", type=int, default=300)
    parser.add_argument("--seed", type=int, nargs="+", help="replay these seeds")
    parser.add_argument("--steps", help="play only these steps, such as 0,2")
    parser.add_argument("--verbose", action="store_true", help="print all statements and messages, as for a single history")
    parser.add_argument("--parallel", type=int, default=PARALLEL, choices=range(1, PARALLEL_MAX + 1), metavar="COUNT")
    parser.add_argument("--minutes", type=float, default="inf", help="start no history after this time")
    parser.add_argument("--no-shrink", action="store_true")
    parser.add_argument("--no-repair", action="store_true", help="skip the histories with repair")
    parser.add_argument("--source", help="run the servers from this `src` directory, such as that of a release")
    parser.add_argument("--log", help="append the servers' output to this file")
    options = parser.parse_args()
    if options.source:
        os.environ["PYTHONPATH"] = options.source
    histories = [History.of(seed) for seed in options.seed or range(options.first, options.first + options.count)]
    histories = [one for one in histories if not (options.no_repair and one.has_repair)]
    if options.steps is not None:
        histories = [one.only(map(int, re.findall(r"\d+", options.steps))) for one in histories]
    shrinks = not (options.no_shrink or options.seed)
    results = compare(
        histories,
        parallel=options.parallel,
        minutes=options.minutes,
        shrinks=shrinks,
        is_verbose=options.verbose or len(histories) == 1,
        log=options.log,
    )
    return any(one.faults for one in results)


if __name__ == "__main__":
    sys.exit(main())
