"""The checks of `odradek start --check` that do not need converted directories, so that they fail before the old cluster is stopped."""

from __future__ import annotations

from odradek.base.clock import SystemClock
from odradek.broker.authentication.start_problems import security_problems
from odradek.cli.migrate.controller_certificate import certificate_problem
from odradek.cli.node.run import refuse_ports_in_use
from odradek.cli.problems import CommandFailed
from odradek.config.broker.listeners import controller_listeners
from odradek.config.broker.settings_file import SettingProblems, load_broker_settings
from odradek.metadata.image import MetadataImage
from odradek.migration.findings import Findings
from odradek.migration.plan import NodePlan
from odradek.migration.takeover_check import check_broker_configs


def check_start(node: NodePlan, image: MetadataImage, findings: Findings) -> None:
    """Open the node's keystores, keytabs and JAAS entries, and try its controller port. The old broker may still have the other ports."""
    try:
        settings = load_broker_settings(node.properties)
    except SettingProblems:
        return  # The conversion has reported them.
    problems = security_problems(settings, SystemClock())
    findings.blockers += [f"node {node.node_id}: {problem} (use --set or --unset)" for problem in problems]
    if not problems and (problem := certificate_problem(settings)) is not None:
        findings.blockers.append(f"node {node.node_id}: {problem}")
    check_broker_configs(settings, image, SystemClock(), findings)
    try:
        refuse_ports_in_use(controller_listeners(settings))
    except CommandFailed as failure:
        findings.blockers.append(f"node {node.node_id}: {failure.what}; change --controllers, or the bound address with --set listeners")
