"""Runs `odradek start --from-env`. Everything is validated before storage is formatted."""

from __future__ import annotations

import argparse
import logging
import os
import random
from pathlib import Path

from odradek.base.clock import SystemClock
from odradek.base.structured_log import LEVEL_BY_NAME
from odradek.broker.formatting import format_directories
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.node.container.environment import read_environment
from odradek.cli.node.container.first_start import creates_cluster_alone, plan_format
from odradek.cli.node.exposure import exposure_notice, make_new_files_private
from odradek.cli.node.location import check_location
from odradek.cli.node.run import check_start, run_node, start_logging, take_metrics_setting
from odradek.config.broker.settings_file import load_broker_settings
from odradek.storage.files.filesystem import RealFileSystem

log = logging.getLogger("odradek.cli")

LOG_LEVEL_VARIABLE = "KAFKA_LOG4J_ROOT_LOGLEVEL"


def start_from_environment(options: argparse.Namespace) -> int:
    """Run or check the node that this process's environment describes. Returns the exit code."""
    environment = dict(os.environ)
    if environment.get(LOG_LEVEL_VARIABLE, "").upper() in LEVEL_BY_NAME:
        options.log_level_default = environment.pop(LOG_LEVEL_VARIABLE).upper()
    start_logging(options)
    node = read_environment(environment, Path("/"), options.file, parse_assignments(options.set, option="--set"))
    if node.ignored:
        log.warning(
            "ignoring environment variables that have no effect",
            extra={"variables": ",".join(sorted(node.ignored)), "help": "they apply only to a JVM, or the original image ignores them too"},
        )
    metrics = take_metrics_setting(node.properties)
    filesystem = RealFileSystem()
    if options.check or options.check_all_batches:
        from odradek.cli.node.start_check import check, print_report

        report = check(
            node.properties,
            node.file,
            lambda settings: plan_format(node, settings, filesystem),
            reads_all_batches=options.check_all_batches,
        )
        return print_report(report, as_json=options.output == "json")
    settings = load_broker_settings(node.properties, node.file)
    check_start(settings)
    # A volume's next pod may have another user id in the same group.
    make_new_files_private(settings, keeps_group=True)
    request = plan_format(node, settings, filesystem)
    if request is not None:
        format_directories(settings, request, filesystem=filesystem, clock=SystemClock(), rng=random.SystemRandom())
        log.info("formatted empty storage", extra={"cluster_id": request.cluster_id, "voters": request.quorum.value})
        if creates_cluster_alone(request, settings):
            log.warning(
                "creating a new, empty cluster; if this node has run before, stop it and restore its volume",
                extra={"cluster_id": request.cluster_id},
            )
    check_location([settings], is_moved=options.moved)
    if (notice := exposure_notice(settings)) is not None:
        log.warning(notice)
    return run_node(settings, options.metrics_port or metrics, health=options.health_port)
