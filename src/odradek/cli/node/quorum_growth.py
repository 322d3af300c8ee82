"""Promotes joined controllers to voters, so that the KRaft quorum grows with the cluster: from one voter to three, then to five.

Two voters are worse than one, because both must be up. A joined node therefore stays an observer until the number of voters can become
odd: when a second observer joins, or when a lost voter is removed. It checks for that in a background thread until it is a voter. The step
to three voters also raises the cluster's replication (`replication_growth`).

Where machines have several nodes, machines are counted instead, and the node with the highest id votes for each.
"""

from __future__ import annotations

import asyncio
import logging
import threading
from collections.abc import Awaitable, Callable, Collection, Mapping
from typing import Final, final

from odradek.base.identifiers import ZERO_UUID
from odradek.base.machines import machine_of
from odradek.base.path_checks import path_exists
from odradek.broker.authentication.own_clients import controller_client_settings, own_client_settings
from odradek.cli.cluster.status import SILENT_MS_MIN
from odradek.cli.common.chosen_cluster import connector_with
from odradek.cli.common.cluster_command import CLIENT_ID
from odradek.cli.node.growth_marker import growth_marker
from odradek.cli.node.node_id_claim import release_node_id
from odradek.cli.node.replication_growth import raise_replication
from odradek.client.admin.admin_client import AdminClient, connected
from odradek.client.admin.core.cluster_calls import BrokerListing, QuorumDescription
from odradek.client.admin.core.voter_calls import NewVoter
from odradek.client.admin.registered_controllers import registered_controllers
from odradek.client.admin.replica_layout import cordoned_brokers
from odradek.client.connection.broker_connection import VERSION, ClientIdentity
from odradek.client.connection.core.address import parse_addresses
from odradek.client.errors import ClientError
from odradek.config.broker.automatic_replication import FULL_REPLICATION_FACTOR
from odradek.config.broker.node_settings import NODE_ID
from odradek.config.broker.precedence import metadata_log_directory
from odradek.config.settings import Settings
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem

log = logging.getLogger("odradek.cli")

# More voters slow down every metadata change and add little safety.
VOTERS_MAX: Final = 5
TIMEOUT_S: Final = 30.0
CHECK_INTERVAL_S: Final = 1.0
# Single failures are normal: the quorum accepts one voter change at a time, and several nodes may try.
FAILURES_BEFORE_WARNING: Final = 5
_IDENTITY: Final = ClientIdentity(CLIENT_ID, VERSION)


def grow_quorum_beside(settings: Settings, address: str, machine_ids: Collection[int] = ()) -> None:
    """Work towards a vote for the joined node with `settings`, which serves at `address`, in a background thread.

    `machine_ids` are the nodes that share one vote with it, including itself.
    """
    _in_background(settings, address, lambda admin: _Candidate(admin, settings, machine_ids).run())


def raise_replication_beside(settings: Settings, address: str) -> None:
    """Run `raise_replication` in a background thread, for a cluster of `up --nodes` that was restarted with three nodes or more."""
    _in_background(settings, address, lambda admin: raise_replication(admin, settings))


def new_voters(voters_count: int, candidates: Collection[int]) -> list[int]:
    """The candidates that become voters: as many as result in an odd number of voters."""
    count = min(len(candidates), VOTERS_MAX - voters_count)
    if (voters_count + count) % 2 == 0:
        count -= 1
    return sorted(candidates)[: max(count, 0)]


def new_machine_voters(voters: Collection[int], candidates: Collection[int], machines: Mapping[int, str]) -> list[int]:
    """Like `new_voters`, but for an odd number of voting machines."""
    voting = {machines[node_id] for node_id in voters}
    highest_ids = {machines[node_id]: node_id for node_id in sorted(candidates) if machines[node_id] not in voting}
    return new_voters(len(voting), highest_ids.values())


def _is_fetching(quorum: QuorumDescription, node_id: int) -> bool:
    return (quorum.silent_ms(node_id) or 0) < SILENT_MS_MIN


def _in_background(settings: Settings, address: str, work: Callable[[AdminClient], Awaitable[None]]) -> None:
    async def run() -> None:
        connector = connector_with(own_client_settings(settings))
        async with connected(parse_addresses(address), _IDENTITY, timeout_s=TIMEOUT_S, connector=connector) as admin:
            await work(admin)

    threading.Thread(target=lambda: asyncio.run(run()), name="odradek-quorum", daemon=True).start()


@final
class _Candidate:
    """A joined node on its way to a vote."""

    def __init__(self, admin: AdminClient, settings: Settings, machine_ids: Collection[int] = ()) -> None:
        self._machine_ids = machine_ids
        self._admin = admin
        self._settings = settings
        self._node_id = settings[NODE_ID]
        meta = read_meta_properties(RealFileSystem(), metadata_log_directory(settings))
        self._directory_id = None if meta is None else meta.directory_id
        self._raising: asyncio.Task[None] | None = None

    async def run(self) -> None:
        releasing = asyncio.create_task(release_node_id(self._admin, self._node_id))
        if path_exists(growth_marker(self._settings)):
            self._raising = asyncio.create_task(raise_replication(self._admin, self._settings))
        failures_count = 0
        while True:
            try:
                if await self._step():
                    break
                failures_count = 0
            except ClientError as error:
                failures_count += 1
                if failures_count == FAILURES_BEFORE_WARNING:
                    log.warning(
                        "controller is not a voter yet",
                        extra={
                            "node": self._node_id,
                            "reason": str(error),
                            "help": "the node serves clients and retries; `odradek quorum add-voter` adds a voter manually",
                        },
                    )
            await asyncio.sleep(CHECK_INTERVAL_S)
        await releasing
        if self._raising is not None:
            await self._raising

    async def _step(self) -> bool:
        """Make the changes that are possible now. Returns whether none will follow."""
        admin, node_id = self._admin, self._node_id
        quorum = await admin.describe_quorum()
        if (
            node_id in quorum.voters
            and self._directory_id is not None
            and quorum.voters[node_id].directory_id not in (self._directory_id, ZERO_UUID)
        ):
            # The vote belongs to the lost directory that this node replaces. The list of observers cannot decide this, because an Apache
            # Kafka leader lists a removed voter there for five minutes.
            await admin.remove_voter(node_id, quorum.voters[node_id].directory_id)
            return False
        if node_id in quorum.voters:
            return await self._resign_if_second_voter(quorum)
        if node_id < max(self._machine_ids, default=node_id):
            return True
        observers = [observer for observer in quorum.observers if observer not in quorum.voters and _is_fetching(quorum, observer)]
        brokers = (await admin.describe_cluster()).brokers
        machines = self._failure_units(quorum, brokers)
        candidates = [observer for observer in observers if observer in brokers]
        if not new_machine_voters(quorum.voters, candidates, machines):
            return False
        # Fenced brokers count, because a voter never gets here again. `raise_replication` waits until three brokers serve.
        if self._raising is None and len({machines[voter] for voter in quorum.voters}) < FULL_REPLICATION_FACTOR <= len(brokers):
            self._raising = asyncio.create_task(raise_replication(admin, self._settings))
        return await self._add_voters(quorum, [candidate for candidate in candidates if not brokers[candidate].is_fenced], machines)

    def _failure_units(self, quorum: QuorumDescription, brokers: Mapping[int, BrokerListing]) -> dict[int, str]:
        """The machine of each broker and voter. Nodes that were started separately on fewer than three machines count separately."""
        separately = {node_id: str(node_id) for node_id in (*brokers, *quorum.voters)}
        addresses = {**quorum.endpoints, **{node_id: broker.address for node_id, broker in brokers.items()}}
        machines = {node_id: machine_of(address.host) for node_id, address in addresses.items()}
        machines_count = len(set(machines.values()))
        # Other machines of `--nodes K --join` are recognized by their default rack.
        has_large_peer = machines_count > 1 and any(broker.rack == machines[node_id] for node_id, broker in brokers.items())
        if self._machine_ids or has_large_peer or machines_count >= FULL_REPLICATION_FACTOR:
            return separately | machines
        return separately

    async def _resign_if_second_voter(self, quorum: QuorumDescription) -> bool:
        """A former local cluster has several voters. All but one leave the quorum once other machines make it fault-tolerant."""
        if not any(voter > self._node_id and voter in quorum.voters for voter in self._machine_ids):
            return True
        if (
            len({machine_of(quorum.endpoints[voter].host) for voter in quorum.voters if _is_fetching(quorum, voter)})
            >= FULL_REPLICATION_FACTOR
        ):
            await self._admin.remove_voter(self._node_id, quorum.voters[self._node_id].directory_id)
        return False

    async def _add_voters(self, quorum: QuorumDescription, observers: Collection[int], machines: Mapping[int, str]) -> bool:
        connector = connector_with(controller_client_settings(self._settings))
        controllers = await registered_controllers(list(quorum.endpoints.values()), _IDENTITY, timeout_s=TIMEOUT_S, connector=connector)
        # A cordoned node is being retired, and may be stopped at any time.
        eligible = (controllers.keys() & observers) - await cordoned_brokers(self._admin, observers)
        added = new_machine_voters(quorum.voters, eligible, machines)
        if self._node_id not in added:
            # This keeps a waiting node from undoing `quorum remove-voter` for another node that is still running.
            return False
        if len(set(machines.values())) < len(machines):
            # Another machine's highest node may not have started yet, so each machine adds its own.
            added = [self._node_id]
        for one in added:
            own = self._directory_id if one == self._node_id else None
            voter = NewVoter(own or quorum.observers[one].directory_id, quorum.listener_name or "CONTROLLER", controllers[one])
            await self._admin.add_voter(one, voter)
        log.info("controllers were added as voters", extra={"nodes": ",".join(map(str, added))})
        return True
