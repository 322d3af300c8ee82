"""The controller's state machine: it decides requests, and its state changes only by replaying records.

`decide` reads the image as of the last replayed record, committed or not, and returns records and a response. The driver passes the records
to `replay`, writes them, and sends the response once they are committed. The next decision therefore sees the previous one, but clients see
it only after the commit. If a write fails, the replayed state is ahead of the log, so the driver must revert to the last image in the log
(`go_back_to`) or stop.

Only the broker sessions (`BrokerSessions`) and the reported log ends (`UncleanRecovery`) are not records. Each new active controller
rebuilds them.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import field, replace
from typing import TYPE_CHECKING, Final, cast

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import Misuse, RequestRefused
from odradek.base.identifiers import random_uuid, uuid_to_text
from odradek.base.quick_dataclass import dataclass
from odradek.config.broker.automatic_replication import FULL_MIN_ISR, MIN_ISR_NAME
from odradek.controller import (
    acl_changes,
    configs,
    delegation_tokens,
    elections,
    features,
    partition_creation,
    quota_changes,
    reassignment,
    scram_credentials,
    topic_deletion,
)
from odradek.controller.activation import activation_records, cluster_default_record
from odradek.controller.brokers import BrokerDecisions, BrokerSessions
from odradek.controller.config_rules import ConfigRules
from odradek.controller.controller_registrations import QuorumPresence, decide_register_controller, decide_unregister_controller
from odradek.controller.directory_assignment import decide_assign_replicas_to_dirs
from odradek.controller.in_sync_changes import decide_alter_partition
from odradek.controller.leadership import Leadership
from odradek.controller.periodic_elections import ElectionTimes, PeriodicElections
from odradek.controller.producer_ids import decide_allocate_producer_ids
from odradek.controller.token_lifetime import TokenRules, expired_tokens
from odradek.controller.topic_creation import CreateTopics
from odradek.controller.topic_defaults import TopicDefaults
from odradek.controller.topic_names import TopicNameCollisions
from odradek.controller.unclean_recovery import TIMEOUT_MS_DEFAULT, UncleanRecovery
from odradek.metadata.delta import MetadataDelta
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_presence import has_standby_state
from odradek.metadata.transactions import MetadataTransactions
from odradek.protocol.internal_records.metadata import RegisterBrokerRecord
from odradek.protocol.message import AnyMessage, Message
from odradek.protocol.tracing import is_standby_resource
from odradek.security.client_identity import ANONYMOUS

if TYPE_CHECKING:
    from odradek.protocol.messages.allocate_producer_ids import AllocateProducerIdsRequest
    from odradek.protocol.messages.alter_client_quotas import AlterClientQuotasRequest
    from odradek.protocol.messages.alter_configs import AlterConfigsRequest
    from odradek.protocol.messages.alter_partition import AlterPartitionRequest
    from odradek.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest
    from odradek.protocol.messages.alter_user_scram_credentials import AlterUserScramCredentialsRequest
    from odradek.protocol.messages.assign_replicas_to_dirs import AssignReplicasToDirsRequest
    from odradek.protocol.messages.broker_heartbeat import BrokerHeartbeatRequest
    from odradek.protocol.messages.broker_registration import BrokerRegistrationRequest
    from odradek.protocol.messages.controller_registration import ControllerRegistrationRequest
    from odradek.protocol.messages.create_acls import CreateAclsRequest
    from odradek.protocol.messages.create_delegation_token import CreateDelegationTokenRequest
    from odradek.protocol.messages.create_partitions import CreatePartitionsRequest
    from odradek.protocol.messages.create_topics import CreateTopicsRequest
    from odradek.protocol.messages.delete_acls import DeleteAclsRequest
    from odradek.protocol.messages.delete_topics import DeleteTopicsRequest
    from odradek.protocol.messages.elect_leaders import ElectLeadersRequest
    from odradek.protocol.messages.expire_delegation_token import ExpireDelegationTokenRequest
    from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest
    from odradek.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsRequest
    from odradek.protocol.messages.renew_delegation_token import RenewDelegationTokenRequest
    from odradek.protocol.messages.unregister_broker import UnregisterBrokerRequest
    from odradek.protocol.messages.unregister_controller import UnregisterControllerRequest
    from odradek.protocol.messages.update_features import UpdateFeaturesRequest

ControllerDecision = Decision[MetadataRecord, Message]

NO_AUTHORIZER: Final = "No Authorizer is configured."
NO_PRESENCE: Final = QuorumPresence()


@dataclass(frozen=True, slots=True, kw_only=True)
class ControllerSettings:
    """The static settings of a controller."""

    node_id: int
    cluster_id: str
    topic_defaults: TopicDefaults
    is_topic_deletion_enabled: bool = True
    broker_session_timeout_ms: int = 9_000
    fences_ended_brokers: bool = True
    unclean_recovery_timeout_ms: int = TIMEOUT_MS_DEFAULT
    # ACL requests are rejected without an authorizer.
    has_authorizer: bool = False
    elections: ElectionTimes = field(default_factory=ElectionTimes)
    tokens: TokenRules = field(default_factory=TokenRules)


@dataclass(frozen=True, slots=True, kw_only=True)
class Situation:
    """The inputs of a decision besides its request: the time, the offset of its first record, and the request's API version.

    `obstacle_to_dynamic_voters` is the reason why the quorum cannot raise kraft.version now, or None.
    """

    now_ms: int
    next_offset: int
    kraft_version: int
    api_version: int
    obstacle_to_dynamic_voters: str | None = None
    # The wall-clock time, and the requesting principal, such as `User:anna`.
    wall_ms: int = 0
    principal: str = ANONYMOUS
    # Set only for UpdateFeatures.
    presence: QuorumPresence = NO_PRESENCE


@dataclass(frozen=True, slots=True)
class MetadataUpdate:
    """A new image and the delta that led to it. `delta` is None if only the offset has changed."""

    image: MetadataImage
    delta: MetadataDelta | None


class Controller:
    """The controller of the cluster on this node."""

    def __init__(self, settings: ControllerSettings, configs: ConfigRules, rng: random.Random) -> None:
        self._settings = settings
        self._configs = configs
        self._rng = rng
        self._image = EMPTY_IMAGE
        self._collisions = TopicNameCollisions()
        self._transactions = MetadataTransactions()
        # The image's offset and the transaction state at activation. No later decision begins or ends a transaction.
        self._before_activation = (EMPTY_IMAGE.offset, MetadataTransactions())
        self._registration_offset_by_broker: dict[int, int] = {}
        self._sessions = BrokerSessions(settings.broker_session_timeout_ms)
        self._elections = PeriodicElections(settings.elections)
        self.recovery = UncleanRecovery(settings.unclean_recovery_timeout_ms)
        self._tokens_due_ms = 0
        self._decide_by_name: dict[str, Callable[[Message, Situation], ControllerDecision]] = {
            "CreateTopicsRequest": self._create_topics,
            "DeleteTopicsRequest": self._delete_topics,
            "CreatePartitionsRequest": self._create_partitions,
            "AllocateProducerIdsRequest": self._allocate_producer_ids,
            "UpdateFeaturesRequest": self._update_features,
            "BrokerRegistrationRequest": self._register_broker,
            "BrokerHeartbeatRequest": self._heartbeat,
            "UnregisterBrokerRequest": self._unregister_broker,
            "ControllerRegistrationRequest": self._register_controller,
            "UnregisterControllerRequest": self._unregister_controller,
            "ElectLeadersRequest": self._elect_leaders,
            "IncrementalAlterConfigsRequest": self._incremental_alter_configs,
            "AlterConfigsRequest": self._alter_configs,
            "AssignReplicasToDirsRequest": self._assign_replicas_to_dirs,
            "AlterPartitionRequest": self._alter_partition,
            "AlterPartitionReassignmentsRequest": self._alter_partition_reassignments,
            "ListPartitionReassignmentsRequest": self._list_partition_reassignments,
            "CreateAclsRequest": self._create_acls,
            "DeleteAclsRequest": self._delete_acls,
            "AlterClientQuotasRequest": self._alter_client_quotas,
            "AlterUserScramCredentialsRequest": self._alter_user_scram_credentials,
            "CreateDelegationTokenRequest": self._create_token,
            "RenewDelegationTokenRequest": self._renew_token,
            "ExpireDelegationTokenRequest": self._expire_token,
        }

    @property
    def image(self) -> MetadataImage:
        """The metadata as of the last record given to `replay`."""
        return self._image

    @property
    def settings(self) -> ControllerSettings:
        return self._settings

    @property
    def leadership(self) -> Leadership:
        """Decides partition changes against the current image."""
        return Leadership(self._image, self._settings.topic_defaults)

    def begin(self, kraft_version: int) -> None:
        """Reset to an empty image, in a quorum at `kraft_version`."""
        self._image = replace(EMPTY_IMAGE, kraft_version=kraft_version)
        self._transactions = MetadataTransactions()

    @property
    def has_open_transaction(self) -> bool:
        """Whether a metadata transaction is open. A snapshot must not be taken of such an image."""
        return self._transactions.is_open

    def decide(self, request: Message, situation: Situation) -> ControllerDecision:
        """Return the records and the response for `request`.

        Raises:
            RequestRefused: the whole request failed.
            Misuse: the request is not one that a controller handles.
        """
        decide = self._decide_by_name.get(request.NAME)
        if decide is None:
            raise Misuse(f"the controller does not handle {request.NAME}")
        if has_standby_state(self._image):
            from odradek.controller.read_only import require_writable

            require_writable(self._image, request)
            if request.NAME in ("AlterConfigsRequest", "IncrementalAlterConfigsRequest", "AlterUserScramCredentialsRequest"):
                from odradek.controller.standby_marks import mark_records

                decision = decide(request, situation)
                records = [*decision.records, *mark_records(self._image, decision.records)]
                return Decision(records=records, response=decision.response, is_atomic=decision.is_atomic)
        return decide(request, situation)

    def activate(self, bootstrap: Sequence[MetadataRecord], now_ms: int, *, is_starting: bool = True) -> list[MetadataRecord]:
        """Become the active controller, and return the activation records. `is_starting` is whether the node has just started.

        Raises:
            StartRefused: the cluster was formatted with an unsupported metadata.version.
        """
        self._sessions.start(self._image, now_ms, starting_node_id=self._settings.node_id if is_starting else None)
        self._elections.start(now_ms)
        self.recovery.reset()
        self._before_activation = (self._image.offset, self._transactions.copy())
        return activation_records(
            self._image,
            bootstrap,
            is_transaction_open=self._transactions.is_open,
            defaults=self._settings.topic_defaults,
        )

    def on_time_passed(self, situation: Situation) -> list[MetadataRecord]:
        """Return the records of periodic work: fencing a broker whose session has expired, leader elections and token expiry."""
        self._sessions.look(situation.now_ms)
        fencing = self._brokers(situation).fence_stale()
        # Elections must see the fencing, so they wait for the next call.
        if fencing:
            return fencing
        elections = self._elections.due(self._image, self.leadership, situation.now_ms)
        return elections + self._end_tokens(situation)

    def on_requests_waiting(self, requests: Iterable[Message | None], now_ms: int) -> None:
        """Count the heartbeats among `requests` as contact. A broker sends no further heartbeat while one waits for its decision."""
        for request in requests:
            if request is not None and request.NAME == "BrokerHeartbeatRequest":
                heartbeat = cast("BrokerHeartbeatRequest", request)
                self._sessions.extend(heartbeat.broker_id, heartbeat.broker_epoch, now_ms)

    def on_broker_ended(self, broker_id: int) -> None:
        """Expire the session of a broker whose process has ended. `on_time_passed` fences it unless it has registered again."""
        if self._settings.fences_ended_brokers:
            self._sessions.expire_refused(broker_id)

    def expiry_cause(self, broker_id: int, epoch: int) -> str:
        """Why `on_time_passed` has fenced this incarnation of a broker. The next one may have registered since."""
        return self._sessions.expiry_cause(broker_id, epoch)

    def replay(self, records: Sequence[MetadataRecord], *, base_offset: int, epoch: int, append_time_ms: int) -> MetadataUpdate:
        """Apply records whose log offsets start at `base_offset`.

        Raises:
            Misuse: the records are inconsistent with the current metadata.
        """
        delta: MetadataDelta | None = None
        for index, written in enumerate(records):
            for record in self._transactions.feed(written):
                if record.NAME == "NoOpRecord":
                    continue
                if isinstance(record, RegisterBrokerRecord):
                    self._registration_offset_by_broker[record.broker_id] = base_offset + index
                if delta is None:
                    delta = MetadataDelta(self._image)
                delta.replay(record)
        last_offset = base_offset + len(records) - 1
        if delta is None:
            self._image = MetadataDelta(self._image).apply(last_offset, epoch, append_time_ms)
            return MetadataUpdate(self._image, None)
        self._image = delta.apply(last_offset, epoch, append_time_ms)
        self._collisions.follow(delta.topics)
        return MetadataUpdate(self._image, delta)

    def go_back_to(self, image: MetadataImage) -> None:
        """Revert to `image`, because the records replayed after it did not reach the log. Broker sessions are kept."""
        self._image = image
        activation_offset, transactions = self._before_activation
        if image.offset == activation_offset:
            # The activation records are reverted too, so a transaction that they aborted is open again.
            self._transactions = transactions.copy()
        self._elections.on_decision_interrupted()
        self._collisions = TopicNameCollisions(image.topics.by_name)
        self._registration_offset_by_broker = {
            broker_id: offset for broker_id, offset in self._registration_offset_by_broker.items() if offset <= image.offset
        }

    def load_snapshot(self, image: MetadataImage) -> None:
        """Replace the state with the image of a snapshot."""
        self._image = replace(image, kraft_version=self._image.kraft_version)
        self._collisions = TopicNameCollisions(image.topics.by_name)

    def _create_topics(self, request: Message, situation: Situation) -> ControllerDecision:
        creation = CreateTopics(
            image=self._image,
            defaults=self._settings.topic_defaults,
            configs=self._configs,
            collisions=self._collisions,
            new_topic_id=lambda: random_uuid(self._rng),
            rng=self._rng,
        )
        return _widened(creation.decide(cast("CreateTopicsRequest", request)))

    def _delete_topics(self, request: Message, situation: Situation) -> ControllerDecision:
        is_enabled = self._settings.is_topic_deletion_enabled
        return _widened(
            topic_deletion.decide_delete_topics(
                self._image, cast("DeleteTopicsRequest", request), is_enabled=is_enabled, api_version=situation.api_version
            )
        )

    def _create_partitions(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(partition_creation.decide_create_partitions(self._image, cast("CreatePartitionsRequest", request), self._rng))

    def _allocate_producer_ids(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(decide_allocate_producer_ids(self._image, cast("AllocateProducerIdsRequest", request)))

    def _update_features(self, request: Message, situation: Situation) -> ControllerDecision:
        updates = features.FeatureUpdates(
            image=self._image,
            node_id=self._settings.node_id,
            kraft_version=situation.kraft_version,
            obstacle_to_dynamic_voters=situation.obstacle_to_dynamic_voters,
            defaults=self._settings.topic_defaults,
            presence=situation.presence,
        )
        return _widened(updates.decide(cast("UpdateFeaturesRequest", request), situation.api_version))

    def _register_broker(self, request: Message, situation: Situation) -> ControllerDecision:
        registration = cast("BrokerRegistrationRequest", request)
        decision = self._brokers(situation).register(registration)
        if self._settings.topic_defaults.raises_min_insync_replicas(self._image, registration.broker_id):
            # It precedes the registration, so that no topic has three replicas and the former minimum.
            raised = configs.with_cleared_elr(self._image, [cluster_default_record(MIN_ISR_NAME, str(FULL_MIN_ISR))])
            decision = Decision(records=[*raised, *decision.records], response=decision.response, is_atomic=False)
        return _widened(decision)

    def _heartbeat(self, request: Message, situation: Situation) -> ControllerDecision:
        heartbeat = cast("BrokerHeartbeatRequest", request)
        # A snapshot does not store the registration's offset. The broker epoch is close to it, and never above it.
        offset = self._registration_offset_by_broker.get(heartbeat.broker_id, heartbeat.broker_epoch)
        return _widened(self._brokers(situation).heartbeat(heartbeat, registration_offset=offset))

    def _unregister_broker(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(self._brokers(situation).unregister(cast("UnregisterBrokerRequest", request), situation.presence.voter_ids))

    def _register_controller(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(decide_register_controller(self._image, cast("ControllerRegistrationRequest", request)))

    def _unregister_controller(self, request: Message, situation: Situation) -> ControllerDecision:
        unregistration = cast("UnregisterControllerRequest", request)
        return _widened(decide_unregister_controller(self._image, unregistration, active_id=self._settings.node_id))

    def _elect_leaders(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(elections.decide_elect_leaders(self._image, self.leadership, self.recovery, cast("ElectLeadersRequest", request)))

    def _incremental_alter_configs(self, request: Message, situation: Situation) -> ControllerDecision:
        asked = cast("IncrementalAlterConfigsRequest", request)
        if is_standby_resource(asked.resources):
            from odradek.controller.standby_commands import StandbyCommands

            commands = StandbyCommands(image=self._image, cluster_id=self._settings.cluster_id, now_ms=situation.wall_ms)
            return _widened(commands.decide_request(asked, situation.next_offset))
        return _widened(configs.decide_incremental_alter_configs(self._image, asked, self._configs))

    def _alter_user_scram_credentials(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(
            scram_credentials.decide_alter_user_scram_credentials(self._image, cast("AlterUserScramCredentialsRequest", request))
        )

    def _create_token(self, request: Message, situation: Situation) -> ControllerDecision:
        token_id = uuid_to_text(random_uuid(self._rng))
        return _widened(self._tokens(situation).create(cast("CreateDelegationTokenRequest", request), token_id))

    def _renew_token(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(self._tokens(situation).renew(cast("RenewDelegationTokenRequest", request)))

    def _expire_token(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(self._tokens(situation).expire(cast("ExpireDelegationTokenRequest", request)))

    def _tokens(self, situation: Situation) -> delegation_tokens.TokenDecisions:
        return delegation_tokens.TokenDecisions(self._image, self._settings.tokens, situation.principal, situation.wall_ms)

    def _end_tokens(self, situation: Situation) -> list[MetadataRecord]:
        if situation.now_ms < self._tokens_due_ms:
            return []
        self._tokens_due_ms = situation.now_ms + self._settings.tokens.check_interval_ms
        return expired_tokens(self._image, situation.wall_ms)

    def _alter_configs(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(configs.decide_alter_configs(self._image, cast("AlterConfigsRequest", request), self._configs))

    def _assign_replicas_to_dirs(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(decide_assign_replicas_to_dirs(self._image, self.leadership, cast("AssignReplicasToDirsRequest", request)))

    def _alter_partition(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(decide_alter_partition(self._image, self.leadership, cast("AlterPartitionRequest", request)))

    def _alter_partition_reassignments(self, request: Message, situation: Situation) -> ControllerDecision:
        asked = cast("AlterPartitionReassignmentsRequest", request)
        return _widened(reassignment.decide_alter_partition_reassignments(self._image, self.leadership, asked))

    def _list_partition_reassignments(self, request: Message, situation: Situation) -> ControllerDecision:
        response = reassignment.list_partition_reassignments(self._image, cast("ListPartitionReassignmentsRequest", request))
        return Decision(records=[], response=response)

    def _create_acls(self, request: Message, situation: Situation) -> ControllerDecision:
        self._check_authorizer()
        return _widened(acl_changes.decide_create_acls(self._image, cast("CreateAclsRequest", request), self._rng))

    def _delete_acls(self, request: Message, situation: Situation) -> ControllerDecision:
        self._check_authorizer()
        return _widened(acl_changes.decide_delete_acls(self._image, cast("DeleteAclsRequest", request)))

    def _check_authorizer(self) -> None:
        if not self._settings.has_authorizer:
            raise RequestRefused(ErrorCode.SECURITY_DISABLED, NO_AUTHORIZER)

    def _alter_client_quotas(self, request: Message, situation: Situation) -> ControllerDecision:
        return _widened(quota_changes.decide_alter_client_quotas(self._image, cast("AlterClientQuotasRequest", request)))

    def _brokers(self, situation: Situation) -> BrokerDecisions:
        return BrokerDecisions(
            image=self._image,
            leadership=self.leadership,
            sessions=self._sessions,
            cluster_id=self._settings.cluster_id,
            kraft_version=situation.kraft_version,
            next_offset=situation.next_offset,
            now_ms=situation.now_ms,
        )


def _widened(decision: Decision[MetadataRecord, AnyMessage]) -> ControllerDecision:
    # The cast is safe because a `Decision` is frozen, but its type parameters cannot be declared covariant.
    return cast(ControllerDecision, decision)
