"""A node's background tasks for the quorum, which start once it has loaded the committed metadata."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, final

from odradek.broker.background import Background
from odradek.broker.foundation import Foundation
from odradek.broker.quorum.broker_peers import BrokerPeers
from odradek.broker.quorum.metadata_publisher import MetadataPublisher
from odradek.broker.quorum.process_watch import ProcessWatch
from odradek.broker.quorum.recovery_driver import RecoveryDriver
from odradek.broker.quorum.refusal_evidence import RefusalEvidence
from odradek.config.broker.own_settings import AUDIT_FILE, AUDIT_TOPIC, SELF_BALANCING_ENABLE
from odradek.config.broker.roles import is_controller
from odradek.config.broker.table import BROKER_HEARTBEAT_INTERVAL_MS
from odradek.net.dialler import Dialler
from odradek.raft.messages import NO_LEADER

if TYPE_CHECKING:
    from odradek.broker.access.audit import AuditTrail
    from odradek.broker.access.permissions import Access
    from odradek.broker.node import Node
    from odradek.broker.quorum.balancing_driver import BalancingDriver


@final
class ControlTasks:
    """Every node runs the controller driver. A controller also registers itself, watches the brokers and runs unclean recovery."""

    __slots__ = ("_audit", "_brokers", "_dialler", "_is_connected", "_publisher", "_tasks", "balancing")

    def __init__(self, publisher: MetadataPublisher, brokers: BrokerPeers, dialler: Dialler, is_connected: Callable[[int], bool]) -> None:
        """`is_connected` returns whether a connection to a controller listener is still open, given its id."""
        self._is_connected = is_connected
        self._publisher = publisher
        self._brokers = brokers
        self._dialler = dialler
        self._tasks: list[asyncio.Task[None]] = []
        self._audit: AuditTrail | None = None
        self.balancing: BalancingDriver | None = None

    def begin(self, foundation: Foundation, tasks: Background) -> None:
        """Start the tasks, unless they are already running."""
        if self._tasks:
            return
        self._tasks.append(tasks.keep(foundation.controller.run, name="controller"))
        node = foundation.node
        if node.access is not None and (node.settings[AUDIT_FILE] or node.settings[AUDIT_TOPIC]):
            self._begin_audit(node, node.access, tasks)
        if not is_controller(node.settings):
            return
        on_refused = partial(self._on_broker_refused, foundation)
        watch = ProcessWatch(
            self._publisher, self._brokers, self._dialler, node.node_id, on_refused, lambda: foundation.controller.raft.node.is_voter
        )
        self._publisher.add(foundation.registration)
        self._publisher.add(watch)
        foundation.controller.raft.on_ended = watch.on_voter_refused
        recovery = RecoveryDriver(foundation.controller, self._brokers, node.clock)
        self._publisher.add(recovery)
        foundation.controller.on_active = recovery.wake
        foundation.controller.before_unclean_election = recovery.collect_log_ends
        self._tasks += [
            tasks.keep(foundation.registration.run, name="controller registration"),
            tasks.keep(watch.run, name="processes of brokers"),
            tasks.keep(recovery.run, name="unclean recovery"),
        ]
        self._start_balancing_if_enabled(foundation, tasks)
        node.configuration.on_change(lambda _: self._start_balancing_if_enabled(foundation, tasks))

    def _start_balancing_if_enabled(self, foundation: Foundation, tasks: Background) -> None:
        node = foundation.node
        if self.balancing is None and self._tasks and node.configuration[SELF_BALANCING_ENABLE]:
            # A node without self-balancing never imports the planner.
            from odradek.broker.quorum.balancing_driver import BalancingDriver

            self.balancing = BalancingDriver(foundation.controller, self._brokers, node.configuration, node.clock, node.pool)
            self._tasks.append(tasks.keep(self.balancing.run, name="self-balancing"))

    def _on_broker_refused(self, foundation: Foundation, broker_id: int) -> None:
        node = foundation.node
        raft = foundation.controller.raft
        connection_id, heartbeat_epoch = node.heartbeat_connections.get(broker_id, (None, None))
        evidence = RefusalEvidence(
            has_heartbeat_connection=connection_id is not None and self._is_connected(connection_id),
            has_sent_heartbeat_in_epoch=heartbeat_epoch == raft.node.epoch,
            leading_ms=node.clock.monotonic_ms() - raft.leading_since_ms,
            refuses_on_controller_port=raft.is_refusing(broker_id),
            may_be_previous_leader=raft.previous_leader_id in (broker_id, NO_LEADER),
        )
        if evidence.has_ended(node.settings[BROKER_HEARTBEAT_INTERVAL_MS]):
            foundation.controller.on_node_ended(broker_id)

    def _begin_audit(self, node: Node, access: Access, tasks: Background) -> None:
        # A node without an audit log never imports these modules.
        from odradek.broker.access.audit import AuditTrail
        from odradek.broker.quorum.topic_writer import TopicWriter

        writer = TopicWriter(self._brokers, self._publisher, node.clock)
        self._audit = AuditTrail(node.settings, node.clock, node.pool, writer.write)
        self._audit.watch(access)
        self._tasks.append(tasks.keep(self._audit.run, name="audit"))

    def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()

    async def write_last_lines(self) -> None:
        """Flush and close the audit log at the end of the shutdown."""
        if self._audit is not None:
            await self._audit.close()
