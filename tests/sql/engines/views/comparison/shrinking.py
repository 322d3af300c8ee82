"""Shrinks a difference to the parts of its query and the changes that it needs."""

from tests.sql.engines.views.comparison.histories import SAMPLE, has_spike
from tests.sql.engines.views.comparison.oracle import differences, expected_rows
from tests.sql.engines.views.comparison.queries import generate
from tests.streams.plain_loop.shrinking import needed


def shrink(seed, difference, run, tries_max):
    """Return a smaller case with the same symptom, and its difference. Queries and changes each get `tries_max` attempts."""
    case, decisions = generate(seed)
    case, simplified, tried = case.only([difference.view]), set(), set()

    def adopt_if_failing(candidate):
        nonlocal case, difference
        if any(has_spike(one.values) for one in candidate.final_changes()):
            return False
        for found in differences(candidate, expected_rows(candidate), run(candidate)):
            if found[:2] == difference[:2]:
                case, difference = candidate, found
                return True
        return False

    for _ in range(tries_max):
        names = {view.name for view in case.views}
        if not (path := min((one for one in decisions if f"v{one[0]}" in names and one not in tried), key=len, default=None)):
            break
        tried.add(path)
        candidate, remaining = generate(seed, simplified | {path})
        if adopt_if_failing(candidate.only([difference.view])):
            simplified, decisions = simplified | {path}, remaining
    sample = [SAMPLE] * (SAMPLE.source in case.sources)
    needed(case.changes[len(sample) :], lambda kept: adopt_if_failing(case._replace(changes=sample + kept)), tries_max)
    return case, difference


def describe(case, difference):
    """Show the statements, and the columns that they mention if there are few changes."""
    lines = [f"seed {case.seed}, {difference.view}: {difference.details}", *(view.statement for view in case.views)]
    for change in case.changes if len(case.changes) <= 12 else ():
        source = case.sources[change.source]
        values = zip(list(source.columns)[source.key_count :], change.values or (), strict=False)
        shown = change.values and {name: value for name, value in values if any(view.reads(name) for view in case.views)}
        lines.append(f"{source.name}-{change.partition} at {change.time_ms - SAMPLE.time_ms} ms: {change.key} {shown!s:.200}")
    return "\n  ".join(lines)
