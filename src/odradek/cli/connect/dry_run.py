"""`odradek connect try`: dry-runs a connector in this process, without a worker. Exits with 1 if any record fails."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path
from typing import Final

from odradek.cli.common.chosen_cluster import add_bootstrap_arguments
from odradek.cli.common.cluster_registry import PREFIX, URL, registry_settings
from odradek.cli.connect.connector_file import CLASS, read_configuration, read_connector_file
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.configs import Config
from odradek.connect.dry_run import DROPPED, preview_rows
from odradek.connect.plugin.catalog import Catalog

RECORDS_DEFAULT: Final = 10
COLUMNS: Final = ("from", "topic", "key", "value", "problem")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="the connector, as JSON or properties")
    parser.add_argument("--records", type=int, default=RECORDS_DEFAULT, metavar="N", help=f"number of records; default: {RECORDS_DEFAULT}")
    parser.add_argument("--latest", action="store_true", help="the last records of each partition instead of the first")
    parser.add_argument("--config", type=Path, metavar="FILE", help="the worker.properties whose converters to use")
    add_bootstrap_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    file = read_connector_file(options.file)
    if options.records < 1:
        raise CommandFailed(f"--records {options.records}: at least one record is required", code=ExitCode.WRONG_USAGE)
    worker = {} if options.config is None else read_configuration(options.config)
    worker = {**worker, "bootstrap.servers": options.bootstrap, **options.client_settings}
    if URL not in worker or URL in options.client_settings:
        # Converters use the context's registry as they would use the worker's.
        worker |= {PREFIX + name.removeprefix(PREFIX): text for name, text in registry_settings(options, None, {}).items()}
    providers = ConfigProviders.of(worker)
    return asyncio.run(
        _try(options, providers.resolved(worker), providers.resolved({"name": file.name, **file.config, CLASS: file.connector_class}))
    ).show()


async def _try(options: argparse.Namespace, worker: Config, config: Config) -> Report:
    connector = Catalog.installed().find(config[CLASS])
    rows = await preview_rows(connector, worker, config, options.records, is_latest=options.latest)
    report = listing(options.output, COLUMNS, rows, none="no records to preview")
    report.notes.append("nothing was written")
    failed = sum(row["problem"] not in (None, DROPPED) for row in rows)
    if failed:
        report.failures.append(CommandFailed(f"{failed} of {len(rows)} records failed"))
    return report
