"""Keeps a run from silently discarding the `--set` options of an earlier run, or the operator's edits of its file."""

from __future__ import annotations

from pathlib import Path

from odradek.base.path_checks import path_exists
from odradek.cli.migrate.broker_file import read_broker_file
from odradek.migration.findings import Findings
from odradek.migration.plan import NodePlan


def check_earlier_file(path: Path, node: NodePlan, findings: Findings, *, is_dry_run: bool) -> None:
    """Compare the node's new settings with the file at `path`. Values are not shown: they may be secret."""
    if not path_exists(path) or any(directory.has_run_kraft for directory in node.directories):
        return
    earlier, new = read_broker_file(path), node.properties
    changed = ", ".join(name for name in sorted({*earlier, *new}) if earlier.get(name) != new.get(name))
    if changed and is_dry_run and not any(directory.journal for directory in node.directories):
        findings.notices.append(f"node {node.node_id}: settings differ from the existing {path}, which this run replaces: {changed}")
    elif changed:
        findings.blockers.append(
            f"node {node.node_id}: settings differ from the existing {path}: {changed}; pass the --set and --unset options of the last "
            "run, and edits of that file as --set, or delete the file to accept the change"
        )
