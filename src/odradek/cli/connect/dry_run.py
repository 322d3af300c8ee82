"""`odradek connect try`: dry-runs a connector in this process, without a worker. Exits with 1 if any record fails."""

from __future__ import annotations

import argparse
import asyncio
from pathlib import Path
from typing import Final

from odradek.cli.common.chosen_cluster import add_bootstrap_arguments
from odradek.cli.connect.connector_file import CLASS, read_configuration, read_connector_file
from odradek.cli.output.report import Report, add_output_argument, listing
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.properties import parse_properties
from odradek.connect.config_providers import ConfigProviders
from odradek.connect.core.configs import Config
from odradek.connect.dry_run import try_sink_config, try_source_config
from odradek.connect.plugin.catalog import Catalog
from odradek.connect.plugin.connector import SinkConnector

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
    worker = {} if options.config is None else parse_properties(read_configuration(options.config))
    worker = {**worker, "bootstrap.servers": options.bootstrap, **options.client_settings}
    providers = ConfigProviders.of(worker)
    return asyncio.run(
        _try(options, providers.resolved(worker), providers.resolved({"name": file.name, **file.config, CLASS: file.connector_class}))
    ).show()


async def _try(options: argparse.Namespace, worker: Config, config: Config) -> Report:
    connector = Catalog.installed().find(config[CLASS])
    rows: list[dict[str, object]] = []
    if issubclass(connector, SinkConnector):
        for sunk in await try_sink_config(worker, config, options.records, is_latest=options.latest):
            place = f"{sunk.original.topic}-{sunk.original.partition}@{sunk.original.offset}"
            shown = (
                {}
                if sunk.record is None
                else {"topic": sunk.record.topic, "key": _shown(sunk.record.key), "value": _shown(sunk.record.value)}
            )
            rows.append({"from": place, **shown, "problem": _problem(sunk.error, is_dropped=sunk.record is None)})
    else:
        for brought in await try_source_config(connector, worker, config, options.records):
            out = brought.outgoing
            shown = {} if out is None else {"topic": out.topic, "key": _shown(out.key), "value": _shown(out.value)}
            rows.append(
                {"from": _shown(brought.original.source_offset), **shown, "problem": _problem(brought.error, is_dropped=out is None)}
            )
    report = listing(options.output, COLUMNS, rows, none="no records to preview")
    report.notes.append("nothing was written")
    failed = sum(row["problem"] not in (None, _DROPPED) for row in rows)
    if failed:
        report.failures.append(CommandFailed(f"{failed} of {len(rows)} records failed"))
    return report


_DROPPED: Final = "dropped by a transformation"


def _problem(error: Exception | None, *, is_dropped: bool) -> str | None:
    return str(error) if error is not None else _DROPPED if is_dropped else None


def _shown(value: object) -> object:
    """Convert a value to JSON types. Bytes are decoded as text, with invalid sequences escaped."""
    if isinstance(value, bytes):
        return value.decode(errors="backslashreplace")
    if isinstance(value, dict):
        return {str(key): _shown(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return [_shown(one) for one in value]
    return value if isinstance(value, str | int | float | bool | None) else str(value)
