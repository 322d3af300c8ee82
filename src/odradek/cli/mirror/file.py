"""Selects the replication flows of an `odradek mirror` command, from a properties file or the command line."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import TYPE_CHECKING

from odradek.cli.problems import CommandFailed, ExitCode

if TYPE_CHECKING:
    from odradek.mirror.core.flow import Flow
    from odradek.mirror.core.properties import MirrorPlan


def add_flow_arguments(parser: argparse.ArgumentParser, *, is_file_an_option: bool = False) -> None:
    """Add the options that `chosen_plan` reads. Set `is_file_an_option` if the command's positional arguments are not the file."""
    about_file = "a connect-mirror-maker properties file"
    if is_file_an_option:
        parser.add_argument("--file", type=Path, metavar="FILE", help=about_file)
    else:
        parser.add_argument("file", nargs="?", type=Path, metavar="FILE", help=about_file)
    parser.add_argument("--from", dest="source", metavar="ALIAS=HOST:PORT", help="the source cluster; needs no file")
    parser.add_argument("--to", dest="target", metavar="ALIAS=HOST:PORT", help="the target cluster")
    parser.add_argument("--topics", metavar="REGEX,...", help="which topics; default: all")
    parser.add_argument(
        "--groups", metavar="REGEX,...", help="sync the offsets of these groups to the target while they are inactive there"
    )
    parser.add_argument("--clusters", metavar="ALIAS,...", help="only flows into these clusters of the file")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting, as in the file")


def chosen_plan(options: argparse.Namespace) -> MirrorPlan:
    """Build the replication plan from the options.

    Raises:
        CommandFailed: the options name no flow, or the file cannot be read.
        SettingError: a setting is invalid.
    """
    from odradek.cli.common.provided_settings import resolved_settings
    from odradek.cli.connect.connector_file import read_configuration
    from odradek.mirror.core.properties import read_plan

    properties = {} if options.file is None else read_configuration(options.file)
    if (options.source is None) != (options.target is None) or (options.file is None and options.source is None):
        raise CommandFailed(
            "no replication flow is specified",
            help_line="pass a FILE, or --from east=HOST:PORT --to west=HOST:PORT",
            code=ExitCode.WRONG_USAGE,
        )
    if options.source is not None:
        (source, first), (target, second) = _pair("--from", options.source), _pair("--to", options.target)
        properties |= {"clusters": f"{source},{target}", f"{source}->{target}.enabled": "true"}
        properties |= {f"{source}.bootstrap.servers": first, f"{target}.bootstrap.servers": second}
    if options.topics is not None:
        properties["topics"] = options.topics
    if options.groups is not None:
        properties |= {"groups": options.groups, "sync.group.offsets.enabled": "true"}
    properties |= dict(_pair("--set", one) for one in options.set)
    return read_plan(resolved_settings(properties), [alias.strip() for alias in (options.clusters or "").split(",") if alias.strip()])


def chosen_flow(options: argparse.Namespace) -> Flow:
    """`chosen_plan` for a command that acts on one flow."""
    flows = chosen_plan(options).flows
    if len(flows) != 1:
        raise CommandFailed(
            f"there are several flows: {', '.join(map(str, flows))}",
            help_line="select the target cluster with --clusters",
            code=ExitCode.WRONG_USAGE,
        )
    return flows[0]


def _pair(option: str, text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not equals or not name.strip() or (option != "--set" and not value.strip()):
        raise CommandFailed(f"{option} {text} has no name or no value", help_line="write it as NAME=VALUE", code=ExitCode.WRONG_USAGE)
    return name.strip(), value.strip()
