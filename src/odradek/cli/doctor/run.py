"""`odradek doctor`: diagnoses why a client cannot use a cluster, by taking a client's steps and reporting the result of each.

The most common problem is an advertised listener that is unreachable from here: the bootstrap connection works, and all others fail.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
from collections.abc import AsyncIterator, Sequence
from typing import Final

from odradek.base.errors import Misuse
from odradek.cli.common.chosen_cluster import connector_of
from odradek.cli.common.cluster_command import add_cluster_arguments
from odradek.cli.doctor.authentication_checks import OPEN, ClientLogin
from odradek.cli.doctor.cluster_checks import check_cluster, check_degraded_cluster
from odradek.cli.doctor.credential_checks import check_credentials, client_certificates, expiry_findings
from odradek.cli.doctor.finding import Finding
from odradek.cli.doctor.network_checks import SILENT_PORT_HELP, check_port
from odradek.cli.doctor.port_inspection import CLIENT_ID
from odradek.cli.doctor.split_checks import check_split
from odradek.cli.output.table import JSON
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.admin.admin_client import connected
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import Address, parse_addresses
from odradek.client.connection.requester import Deadline
from odradek.client.errors import ClientError
from odradek.net.loopback import is_loopback

DEFAULT_MECHANISM: Final = "GSSAPI"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_cluster_arguments(parser)


def run(options: argparse.Namespace) -> int:
    try:
        addresses = parse_addresses(options.bootstrap)
    except Misuse as error:
        raise CommandFailed(f"--bootstrap: {error}", code=ExitCode.WRONG_USAGE) from error
    return asyncio.run(_examine(addresses, options.timeout / 1_000, _login_of(options), is_json=options.output == JSON))


def _login_of(options: argparse.Namespace) -> ClientLogin:
    """Return the context's security configuration."""
    protocol = options.client_settings.get("security.protocol", OPEN.protocol).upper()
    mechanism = options.client_settings.get("sasl.mechanism", DEFAULT_MECHANISM).upper() if protocol.startswith("SASL") else ""
    connector = connector_of(options)
    certificates = client_certificates(options.client_settings) if protocol.endswith("SSL") else []
    return ClientLogin(connector, protocol, mechanism, tuple(certificates))


async def _examine(addresses: Sequence[Address], timeout_s: float, login: ClientLogin, *, is_json: bool) -> int:
    found: list[Finding] = []
    async for finding in findings(addresses, timeout_s, login):
        found.append(finding)
        print(_json(finding) if is_json else _line(finding))
        sys.stdout.flush()
    ailing = [finding for finding in found if not finding.is_well]
    if not is_json and not ailing:
        verdict = "the warnings need attention, but" if any(finding.is_warning for finding in found) else "all is well:"
        print(f"{verdict} a client can work with this cluster")
    return ExitCode.REFUSED if ailing else ExitCode.DONE


def _json(finding: Finding) -> str:
    return json.dumps({"what": finding.what, "is_well": finding.is_well, "is_warning": finding.is_warning, "help": finding.help_line})


def _line(finding: Finding) -> str:
    line = f"{finding.label:<6}{finding.what}"
    return line if finding.help_line is None else f"{line}\n      {'hint' if finding.is_hint else 'help'}: {finding.help_line}"


async def findings(addresses: Sequence[Address], timeout_s: float, login: ClientLogin = OPEN) -> AsyncIterator[Finding]:
    """Run the checks in the order of a client's steps, and stop where a client would fail."""
    # A silent port takes several timeouts, so the ports are checked concurrently, and only once.
    checks = {address: asyncio.create_task(check_port(address, timeout_s, login)) for address in dict.fromkeys(addresses)}
    for check in checks.values():
        yield await check
    for finding in expiry_findings("this client", login.certificates):
        yield finding
    reachable = [address for address, check in checks.items() if check.result().is_well]
    if not reachable:
        return
    try:
        identity = ClientIdentity(CLIENT_ID, VERSION)
        async with connected(reachable, identity, timeout_s=timeout_s, connector=login.connector) as admin:
            # The bootstrap broker answers this request. All later requests go to the advertised addresses, which are still unchecked.
            brokers = (await admin.requester.cluster([], Deadline.after(timeout_s))).brokers
            is_way_clear = True
            for address in {broker.address for broker in brokers.values()} - checks.keys():
                checks[address] = asyncio.create_task(check_port(address, timeout_s, login))
            await asyncio.gather(*checks.values())
            is_any_reached = any(checks[broker.address].result().is_well for broker in brokers.values())
            for node_id, broker in sorted(brokers.items()):
                is_plausible = is_any_reached or broker.address in addresses
                checked = checks[broker.address].result()
                finding = _advertised_finding(checked, broker.address, node_id, reachable, login, is_plausible=is_plausible)
                is_way_clear = is_way_clear and finding.is_well
                yield finding
            if is_way_clear:
                listing = await admin.describe_cluster()
                fenced = [broker.address for broker in listing.brokers.values() if broker.is_fenced]
                split = await check_split([*reachable, *fenced], login.connector, timeout_s)
                if split is not None:
                    yield split
                    return
                async for finding in check_cluster(admin, listing):
                    yield finding
                advertised = {node_id: broker.address for node_id, broker in brokers.items()}
                async for finding in check_credentials(admin, advertised, timeout_s, login):
                    yield finding
            elif is_any_reached:
                async for finding in check_degraded_cluster(admin):
                    yield finding
    except ClientError as error:
        yield Finding(f"cannot fetch the cluster metadata: {error}", "check the brokers' logs")


def _advertised_finding(
    finding: Finding, advertised: Address, node_id: int, asked: Sequence[Address], login: ClientLogin, *, is_plausible: bool
) -> Finding:
    """Explain the check of a broker's advertised address, which clients use after bootstrapping.

    The address `is_plausible` if it is a bootstrap address, or if another broker's works. The broker is then more likely to be down.
    """
    if finding.is_well:
        return Finding(f"broker {node_id} advertises {advertised}, which can be reached", finding.help_line, is_hint=True)
    where = asked[0].host
    is_own = is_loopback(advertised.host) and not is_loopback(where)
    why = "which points to this machine, not to the broker's" if is_own else f"which cannot be reached: {finding.what}"
    if (is_plausible or finding.help_line == SILENT_PORT_HELP) and not is_own:
        return Finding(
            f"broker {node_id} advertises {advertised}, {why}", f"{finding.help_line}. Otherwise, check its advertised.listeners"
        )
    return Finding(
        f"broker {node_id} advertises {advertised}, {why}",
        f"set advertised.listeners of that broker to an address that its clients can reach, such as {login.protocol}://{where}:{advertised.port}",
    )
