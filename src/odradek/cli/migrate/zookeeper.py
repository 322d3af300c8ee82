"""`odradek migrate zookeeper`: reads ZooKeeper, reports what blocks or changes, and converts the nodes on this machine to KRaft."""

from __future__ import annotations

import argparse
import json
import os
import tempfile
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from odradek.base.clock import SystemClock
from odradek.base.errors import SettingError
from odradek.base.install_hint import install_command
from odradek.base.path_checks import path_exists
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.password_input import add_password_arguments, given_password
from odradek.cli.migrate.broker_file import read_broker_file
from odradek.cli.migrate.earlier_file import check_earlier_file
from odradek.cli.migrate.failures import reported
from odradek.cli.migrate.ownership import check_user
from odradek.cli.migrate.start_checks import check_start
from odradek.cli.output.report import add_output_argument
from odradek.cli.output.status_line import status_line
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.quorum_addresses import parse_voters
from odradek.config.properties import format_properties
from odradek.migration.directory_survey import survey_directory
from odradek.migration.directory_writer import locked, migrate_node
from odradek.migration.format_check import FormatCheck
from odradek.migration.plan import NodePlan, Plan, check_ready, plan_migration
from odradek.migration.server_properties import Choices, log_directories_of, resolved
from odradek.migration.znodes import Tree
from odradek.storage.files.filesystem import RealFileSystem

_HEADER: Final = "# Written by `odradek migrate zookeeper`. Each run replaces this file until the node has started.\n"
_COUNTED: Final = {
    "TopicRecord": "topics",
    "PartitionRecord": "partitions",
    "ConfigRecord": "configs",
    "AccessControlEntryRecord": "acls",
    "UserScramCredentialRecord": "scram_credentials",
    "ClientQuotaRecord": "quotas",
    "DelegationTokenRecord": "delegation_tokens",
}


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add = parser.add_argument
    add("--zookeeper", metavar="HOST:PORT[/chroot]", help="default: zookeeper.connect of --config")
    add(
        "-c", "--config", action="append", default=[], type=Path, metavar="FILE", help="a local broker's server.properties; can be repeated"
    )
    add("--controllers", metavar="LIST", help="the new quorum, each controller as id@host:port; the same on all machines")
    add("--dry-run", action="store_true", help="report and write the new properties files only; the cluster may be running")
    add("--fingerprint", metavar="HEX", help="from a dry run on the stopped cluster; required if other machines have nodes")
    add("--set", action="append", default=[], metavar="NAME=VALUE", help="a setting for the new files; can be repeated")
    add("--unset", action="append", default=[], metavar="NAME", help="an old setting to omit; can be repeated")
    add("--output-dir", type=Path, metavar="DIR", help="where to write kraft-ID.properties; default: next to each --config")
    add("--allow-unclean-shutdown", action="store_true", help="migrate a broker that crashed, although it may have lost records")
    add("--check-all-batches", action="store_true", help="check the message format of every batch (slow)")
    user = parser.add_mutually_exclusive_group()
    user.add_argument("--sasl-user", metavar="NAME", help="authenticate to ZooKeeper with SASL DIGEST-MD5, as brokers do")
    user.add_argument("--digest-user", metavar="NAME", help="authenticate to ZooKeeper with its digest scheme")
    add_password_arguments(parser)
    add("--tls-ca", type=Path, metavar="FILE", help="connect to ZooKeeper with TLS, and trust this PEM certificate")
    add("--tls-certificate", type=Path, metavar="FILE", help="the PEM client certificate for ZooKeeper")
    add("--tls-key", type=Path, metavar="FILE", help="the unencrypted PEM key of --tls-certificate")
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    choices = _choices(options)
    filesystem, status = RealFileSystem(), status_line()
    with reported():
        files = [read_broker_file(path) for path in options.config]
        paths = [path for properties in files for path in log_directories_of(properties)]
        check_user(paths)
        # Lock before reading, so that no local broker can change ZooKeeper or its logs afterwards.
        with locked(filesystem, [] if options.dry_run else paths):
            plan = _plan(options, files, choices, filesystem)
            for old, node in zip(options.config, plan.nodes, strict=True):
                check_start(node, plan.cluster.image, plan.findings)
                check_earlier_file(_new_path(options, old, node), node, plan.findings, is_dry_run=options.dry_run)
            if options.output != "json":
                print("\n".join(_report(plan)), flush=True)
            written: list[Path] = []
            is_migrated = False
            try:
                if not options.dry_run:
                    check_ready(plan, options.fingerprint)
                written = _write_files(options, plan)
                if not options.dry_run:
                    for node in plan.nodes:
                        migrate_node(filesystem, plan, node, SystemClock().now_ms(), status.show)
                    is_migrated = True
            finally:
                status.clear()
                if options.output == "json":
                    print(json.dumps(_as_data(plan, written, is_migrated=is_migrated)))
    if options.output != "json":
        print("\n".join(_outcome(plan, written, is_migrated=is_migrated)))
    return ExitCode.REFUSED if plan.findings.blockers else ExitCode.DONE


def _plan(options: argparse.Namespace, files: Sequence[Mapping[str, str]], choices: Choices, filesystem: RealFileSystem) -> Plan:
    status = status_line()
    formats = FormatCheck(reads_all=options.check_all_batches, show_progress=status.show)
    survey = partial(survey_directory, filesystem, formats=formats)
    try:
        plan = plan_migration(_read(options, files), files, choices, survey, allow_unclean=options.allow_unclean_shutdown)
    finally:
        status.clear()
    plan.findings.notices += formats.notices()
    return plan


def _choices(options: argparse.Namespace) -> Choices:
    if not options.config and not options.dry_run:
        raise _wrong("--config is required, except with --dry-run")
    if options.check_all_batches and not options.config:
        raise _wrong("--check-all-batches needs --config, which names the log directories")
    if options.config and not options.controllers:
        raise _wrong("--controllers is required with --config, for example 1@kafka1:9093,2@kafka2:9093,3@kafka3:9093")
    try:
        controllers = parse_voters(options.controllers.split(",") if options.controllers else ())
    except SettingError as error:
        raise _wrong(f"--controllers: {error}") from error
    return Choices(controllers=controllers, assignments=parse_assignments(options.set, option="--set"), removals=options.unset)


def _read(options: argparse.Namespace, files: Sequence[Mapping[str, str]]) -> Tree:
    try:
        from odradek.migration.zookeeper_reader import Ensemble, read_tree
    except ImportError as error:
        raise CommandFailed("the kazoo library is not installed", help_line=install_command("zookeeper")) from error
    connect = options.zookeeper or next((resolved(file)["zookeeper.connect"] for file in files if "zookeeper.connect" in file), None)
    if connect is None:
        raise _wrong("--zookeeper is required, because no --config has zookeeper.connect")
    if (options.tls_certificate and not options.tls_ca) or (options.tls_key and not options.tls_certificate):
        raise _wrong("--tls-key needs --tls-certificate, which needs --tls-ca")
    user = options.sasl_user or options.digest_user
    ca, certificate, key = (path and str(path.resolve(strict=True)) for path in (options.tls_ca, options.tls_certificate, options.tls_key))
    ensemble = Ensemble(
        connect=connect.strip(),
        digest_user=options.digest_user,
        sasl_user=options.sasl_user,
        password=given_password(options, user, is_new=False) if user else "",
        tls_ca=ca,
        tls_certificate=certificate,
        tls_key=key,
    )
    status = status_line()
    try:
        return read_tree(ensemble, status.show)
    finally:
        status.clear()


def _new_path(options: argparse.Namespace, old: Path, node: NodePlan) -> Path:
    return Path(options.output_dir or old.parent) / f"kraft-{node.node_id}.properties"


def _write_files(options: argparse.Namespace, plan: Plan) -> list[Path]:
    """Write the new properties files, readable only by their owner because they may hold passwords."""
    written = []
    for old, node in zip(options.config, plan.nodes, strict=True):
        # A migrated node can start at any time, so a dry run must not change its settings.
        if any(directory.has_run_kraft or (options.dry_run and directory.journal) for directory in node.directories):
            continue
        path = _new_path(options, old, node)
        if path_exists(path) and not path.read_bytes().startswith(_HEADER.encode()):
            raise CommandFailed(f"{path} exists and was not written by this command", help_line="move it away, or pass --output-dir")
        path.parent.mkdir(parents=True, exist_ok=True)
        if not os.access(path.parent, os.W_OK):
            raise CommandFailed(f"cannot write {path}: permission denied", help_line="choose another directory with --output-dir")
        # Colons and equals signs need no escape in a value, and addresses are easier to read without it.
        lines = [format_properties({name: value}) for name, value in node.properties.items()]
        text = "".join(line if "\\\\" in line else _unescaped(line) for line in lines)
        with tempfile.NamedTemporaryFile("w", encoding="ascii", dir=path.parent, delete=False) as file:
            file.write(_HEADER + text)
            file.flush()
            os.fsync(file.fileno())
        Path(file.name).replace(path)
        written.append(path)
    return written


def _unescaped(line: str) -> str:
    name, _, value = line.partition("=")
    return line if "\\" in name else name + "=" + value.replace("\\:", ":").replace("\\=", "=")


def _counts(plan: Plan) -> dict[str, int]:
    counts = Counter(record.NAME for record in plan.cluster.records)
    return {label: counts[name] for name, label in _COUNTED.items()}


def _report(plan: Plan) -> list[str]:
    state = "running" if plan.cluster.running_brokers else "stopped"
    return [
        f"cluster {plan.cluster.cluster_id} ({state}), with replicas on brokers {', '.join(map(str, sorted(plan.cluster.broker_ids)))}",
        ", ".join(f"{label.replace('_', ' ')}: {count}" for label, count in _counts(plan).items()),
        *(f"notice: {text}" for text in plan.findings.notices),
        *(f"blocker: {text}" for text in plan.findings.blockers),
    ]


def _outcome(plan: Plan, written: Sequence[Path], *, is_migrated: bool) -> list[str]:
    lines = [f"wrote {path}" for path in written]
    others = ", ".join(map(str, plan.other_nodes))
    if is_migrated:
        lines += [f"migrated node {node.node_id}" for node in plan.nodes]
        lines.append(f"next: migrate nodes {others} before you start any node" if others else "next: start each node with its new file")
        return lines
    if others:
        lines.append(f"not checked: the settings and log directories of nodes {others}; run the command on their machines")
    if (fingerprint := _final_fingerprint(plan)) is not None:
        lines.append(f"fingerprint: {fingerprint}")
    lines.append(f"dry run: no log directory was changed; blockers: {len(plan.findings.blockers)}")
    return lines


def _final_fingerprint(plan: Plan) -> str | None:
    """The fingerprint, unless it will still change."""
    return None if plan.cluster.running_brokers or not plan.nodes else plan.fingerprint


def _as_data(plan: Plan, written: Sequence[Path], *, is_migrated: bool) -> dict[str, object]:
    return {
        "cluster_id": plan.cluster.cluster_id,
        "running_brokers": [int(broker) for broker in plan.cluster.running_brokers],
        **_counts(plan),
        "notices": plan.findings.notices,
        "blockers": plan.findings.blockers,
        "fingerprint": _final_fingerprint(plan),
        "nodes": [node.node_id for node in plan.nodes],
        "other_nodes": list(plan.other_nodes),
        "files": [str(path) for path in written],
        "migrated": is_migrated,
    }


def _wrong(what: str) -> CommandFailed:
    return CommandFailed(what, code=ExitCode.WRONG_USAGE)
