"""`odradek feature set`: changes feature levels atomically (`kafka-features upgrade`, `downgrade`)."""

from __future__ import annotations

import argparse
from typing import Final

from odradek.cli.common.cluster_command import Report, add_change_arguments, add_cluster_arguments, change, failed, is_wanted, not_wanted
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.feature_calls import LevelChange

LEVEL_MAX: Final = 2**15 - 1
_COLUMNS: Final = ("feature", "before", "level", "result")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("levels", nargs="+", metavar="FEATURE=LEVEL", type=_feature_and_level, help="0 turns a feature off")
    parser.add_argument("--unsafe", action="store_true", help="downgrade even if metadata may be lost")
    add_cluster_arguments(parser)
    add_change_arguments(parser)


def _feature_and_level(text: str) -> tuple[str, int]:
    name, is_given, level = text.partition("=")
    if not is_given or not name or not level.isascii() or not level.isdecimal() or int(level) > LEVEL_MAX:
        raise argparse.ArgumentTypeError(f"{text!r} is not FEATURE=LEVEL, such as kraft.version=1")
    return name.strip(), int(level)


def run(options: argparse.Namespace) -> int:
    wanted = dict(options.levels)

    async def effect(admin: AdminClient) -> Report:
        known = (await admin.features.describe()).by_name
        unknown = [name for name in wanted if name not in known]
        if unknown:
            raise CommandFailed(f"the cluster has no feature {unknown[0]!r}", help_line=f"its features: {', '.join(known)}")
        moves = {name: level for name, level in wanted.items() if level != known[name].level}
        rising, falling = (
            {name: level for name, level in moves.items() if (level > known[name].level) is is_rising} for is_rising in (True, False)
        )
        if rising and falling:
            raise CommandFailed("cannot upgrade and downgrade features in one command", help_line="use two commands")
        direction = LevelChange.UPGRADE if rising else LevelChange.UNSAFE_DOWNGRADE if options.unsafe else LevelChange.SAFE_DOWNGRADE
        if moves and not options.dry_run:
            text = ", ".join(f"{name} from {known[name].level} to {level}" for name, level in moves.items())
            if not is_wanted(options, f"Change {text}? Most levels cannot be downgraded."):
                return not_wanted()
        outcomes = await admin.features.update(moves, change=direction, is_dry_run=options.dry_run)
        done = "would change" if options.dry_run else "changed"
        rows = [
            {"feature": name, "before": known[name].level, "level": level, "result": done if name in moves else "as it was"}
            for name, level in wanted.items()
            if name not in outcomes.refused
        ]
        failures = [failed(f"cannot change feature {name!r}", error) for name, error in outcomes.refused.items()]
        return Report(lines_of(options.output, _COLUMNS, rows) if rows else [], failures, done_count=len(rows))

    return change(options, effect)
