"""The commands that change a cluster's role (`protocol/standby.py`).

An operator's command only stores a request. The standby's driver carries it out, so a command can be interrupted and repeated. A standby's
commands to its primary are idempotent, and a late one changes nothing.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused, SettingError
from odradek.base.identifiers import Uuid
from odradek.config.broker.standby_link import StandbyLink, addresses_in
from odradek.controller import backup_commands
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.restore_generation import generation_of
from odradek.metadata.standby_gaps import gap_records
from odradek.metadata.standby_offsets import (
    Lease,
    later_point,
    later_point_removal_records,
    lease_offset_records,
    lease_removal_records,
    leases_of,
    point_text_records,
    point_texts,
)
from odradek.metadata.standby_reports import trouble_records
from odradek.metadata.standby_secrets import report_records
from odradek.metadata.standby_state import (
    NO_STATE,
    OtherPrimary,
    StandbyState,
    history_generation,
    is_local_topic,
    is_restored_standby,
    standby_state,
    standby_values,
    value_record,
)
from odradek.protocol import standby
from odradek.protocol.internal_records.metadata import NoOpRecord
from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse
from odradek.protocol.standby import Json

STANDBYS_MAX: Final = 8
CLUSTER_ID_LENGTH_MAX: Final = 255
SERVERS_LENGTH_MAX: Final = 3_000


def expired_leases(image: MetadataImage, now_ms: int, lease_ms: int) -> list[MetadataRecord]:
    """The records that end the leases of standbys that have been away for too long, and mark those standbys as lost."""
    records: list[MetadataRecord] = []
    for cluster_id, lease in leases_of(image).items():
        if now_ms - lease.renewed_ms > lease_ms:
            records += lease_removal_records(image, cluster_id)
            records.append(value_record(f"{stored.LOST_STANDBY}{cluster_id}", str(lease.renewed_ms)))
    return records


@dataclass(frozen=True, slots=True, kw_only=True)
class StandbyCommands:
    """Decides one command. `now_ms` is the wall-clock time."""

    image: MetadataImage
    cluster_id: str
    now_ms: int

    def decide_request(
        self, request: IncrementalAlterConfigsRequest, next_offset: int
    ) -> Decision[MetadataRecord, IncrementalAlterConfigsResponse]:
        """Like `decide`. The first record gets `next_offset`."""
        records = self.decide(standby.command_of(request))
        if not records or request.validate_only:
            return Decision(records=[], response=standby.command_response(self.image.offset))
        return Decision(records=records, response=standby.command_response(next_offset + len(records) - 1))

    def decide(self, command: Json) -> list[MetadataRecord]:
        """Raises RequestRefused if the command is malformed or does not fit the cluster's role."""
        deciders: Mapping[str, Callable[[Json], list[MetadataRecord]]] = {
            standby.FOLLOW: self._follow,
            standby.PROMOTE: self._promote,
            standby.CANCEL: self._cancel,
            standby.REMOVE: self._remove,
            standby.ATTACH: self._attach,
            standby.RENEW: self._renew,
            standby.STOP: self._stop,
            standby.RESUME: self._resume,
            standby.ANNOUNCE: self._announce,
            standby.REPORT: self._report,
            standby.STORE_GAPS: self._store_gaps,
            standby.CONFIGURE_BACKUP: self._configure_backup,
            standby.CLAIM_BACKUP: self._claim_backup,
            standby.RENEW_BACKUP: self._renew_backup,
            standby.FORGET_BACKUP: lambda command: backup_commands.forget(self.image, command, self.now_ms),
            standby.SECRETS: lambda report: [*report_records(self.image, self._sender(report), report["brokers"])],
            # Its commit proves that this controller was still active when the command arrived.
            standby.SYNC: lambda _: [NoOpRecord()],
        }
        try:
            return deciders[command["op"]](command)
        except SettingError as error:
            raise RequestRefused(ErrorCode.INVALID_CONFIG, str(error)) from error
        except (KeyError, TypeError, ValueError, OverflowError, AttributeError) as error:
            raise RequestRefused(ErrorCode.INVALID_CONFIG, f"The standby command is malformed: {error!r}") from error

    def on_activation(self, configured: StandbyLink, link: StandbyLink) -> list[MetadataRecord]:
        """The records for a link in the controller's settings, whose stored form is `link`. After a promotion, it has no effect."""
        state = self._state
        digest = sha256(configured.to_text().encode()).hexdigest()
        if self._is_new:
            return self._start_following(link, StandbyState(configured_link=digest), {})
        if state.role == stored.STANDBY and digest != state.configured_link:
            return [value_record(stored.LINK, link.to_text()), replace(state, configured_link=digest).record()]
        return []

    @property
    def _state(self) -> StandbyState:
        return standby_state(self.image)

    @property
    def _is_new(self) -> bool:
        return self._state is NO_STATE and not self._has_topics

    @property
    def _has_topics(self) -> bool:
        return any(not is_local_topic(name) for name in self.image.topics.by_name)

    # An operator's commands

    def _follow(self, command: Json) -> list[MetadataRecord]:
        """The broker has added the primary's answer to FORK."""
        link = StandbyLink.from_command(command)
        primary, state = command["primary"], self._state
        primary_history = (_cluster_id(primary), int(primary["generation"]))
        if primary["cluster_id"] == self.cluster_id:
            raise _rejected("A cluster cannot be its own standby.")
        if state.role == stored.PROMOTING:
            raise _rejected("A promotion of this cluster is in progress.")
        is_standby = state.role == stored.STANDBY
        own_history = (state.peer_id, state.peer_generation) if is_standby else (self.cluster_id, history_generation(self.image))
        is_same_history = is_standby and (own_history == primary_history or not state.peer_id)
        # A full standby gives up its point, after which it can free more space.
        must_start_again = state.is_halted or (state.is_full and not state.is_saving) or is_restored_standby(self.image)
        if is_same_history and not must_start_again:
            return [value_record(stored.LINK, link.to_text())]
        if state.request:
            raise _rejected("A promotion of this cluster was requested. Cancel it first.")
        if is_same_history and state.has_foreign_records:
            copying_again = replace(state, is_rejoining=True, is_saving=True, is_restored_after_fork=True, must_clear=True)
            return self._start_following(link, copying_again, point_texts(self.image))
        is_forked = own_history == (primary["predecessor_id"], primary["predecessor_generation"])
        is_predecessor = not is_standby and primary["predecessor_id"] == self.cluster_id and state.generation < primary_history[1]
        fork_history = (primary["predecessor_id"], primary["predecessor_generation"])
        is_sibling = not is_standby and bool(state.predecessor_id) and (state.predecessor_id, state.predecessor_generation) == fork_history
        # A restore takes its generation from the clock, which the generations of recent failovers can be ahead of.
        is_restored = generation_of(self.image) > fork_history[1] or history_generation(self.image) < fork_history[1]
        is_restored_after_fork = is_sibling or (is_predecessor and is_restored)
        if self._has_topics and not is_same_history and not is_forked and not is_restored_after_fork:
            raise _rejected(
                f"Cluster {primary['cluster_id']} was not promoted from the history that this cluster has, so nothing was changed. "
                "Check its address, or start a new standby with empty log directories."
            )
        following = replace(
            state,
            peer_id=primary_history[0],
            peer_generation=primary_history[1],
            is_rejoining=self._has_topics,
            is_saving=self._has_topics and (is_forked or is_restored_after_fork),
            is_restored_after_fork=is_restored_after_fork,
            # Only a former primary has a lease that started where its log diverges.
            must_clear=is_standby,
        )
        # A backup from before an earlier failover can differ anywhere. Without a fork, all its records are saved.
        has_common_records = is_forked or is_sibling or state.generation == primary["predecessor_generation"]
        return self._start_following(link, following, primary["point"] if following.is_saving and has_common_records else {})

    def _start_following(self, link: StandbyLink, wanted: StandbyState, fork: Mapping[str, str]) -> list[MetadataRecord]:
        """The users and ACLs of a new cluster stay its own."""
        image = self.image
        records: list[MetadataRecord] = [value_record(stored.LINK, link.to_text())]
        records += stored.removal_records(image, (stored.POINT_MS, stored.LAG_RECORDS, stored.UNSAVED, stored.LOST_STANDBY))
        records += stored.removal_records(image, (stored.PREDECESSOR_LINK, stored.OTHER_PRIMARY, stored.DISMISSED_STANDBY, stored.SIBLING))
        records += later_point_removal_records(image)
        records += backup_commands.removal_records(image)
        records += point_text_records(image, fork)
        if self._is_new:
            users = sorted({key.user for key in image.scram.credentials})
            records += [value_record(f"{stored.LOCAL_USER}{user}", stored.CONFIRMED) for user in users]
            records += [value_record(f"{stored.LOCAL_ACL}{acl_id.hex()}", "") for acl_id in image.acls.entries]
        state = StandbyState(
            role=stored.STANDBY,
            peer_id=wanted.peer_id,
            peer_generation=wanted.peer_generation,
            configured_link=wanted.configured_link,
            restore_generation=generation_of(image),
            is_rejoining=wanted.is_rejoining,
            is_saving=wanted.is_saving,
            must_clear=wanted.must_clear,
            is_restored_after_fork=wanted.is_restored_after_fork,
            switch_number=wanted.switch_number,
            generation=wanted.generation,
            loss_generation=wanted.loss_generation,
        )
        return [*records, state.record()]

    def _promote(self, command: Json) -> list[MetadataRecord]:
        state = self._state
        is_detaching, allows_inconsistent = bool(command.get("detach")), bool(command.get("allow_inconsistent"))
        is_forced = bool(command.get("force")) or is_detaching
        is_restored = is_restored_standby(self.image)
        if state.role == stored.STOPPED:
            if not is_forced:
                raise _rejected(f"This cluster was stopped for its standby {state.peer_id}, which may be accepting writes.")
            return [_dismissal_record(state.peer_id), *self._resumed(state.peer_id, state.switch_number)]
        if state.role != stored.STANDBY:
            return []
        if is_forced:
            if not state.has_point and not allows_inconsistent:
                raise _rejected("This standby has no consistent point yet, so a promotion could split transactions.")
            uses_later_point = bool(command.get("later_point"))
            if uses_later_point and later_point(self.image) is None:
                raise _rejected("This standby has no later point than its consistent point.")
            forced = replace(
                state,
                request=stored.FORCED,
                # The primary of a halted standby has continued without it, and is probably healthy.
                is_detaching=is_detaching or is_restored or state.is_halted,
                allows_inconsistent=allows_inconsistent,
                uses_later_point=uses_later_point,
                discards_unsaved=bool(command.get("discard_unsaved")),
                saving_number=state.saving_number if uses_later_point == state.uses_later_point else 0,
            )
            return [forced.record()]
        if is_restored:
            raise _rejected("This cluster was restored from a standby's backup, so only a forced promotion is possible.")
        if state.is_halted:
            raise _rejected(f"This standby has stopped following its primary: {state.problem}")
        if state.request == stored.CANCEL:
            raise _rejected("The previous switch is still being cancelled.")
        if state.request:
            return []
        if not state.has_point:
            raise _rejected("This standby has no consistent point yet. Wait for one, so that the primary's writes stop only briefly.")
        # With the time, the number also exceeds those of a backup of this cluster.
        return [replace(state, request=stored.PLANNED, switch_number=max(state.switch_number + 1, self.now_ms)).record()]

    def _cancel(self, command: Json) -> list[MetadataRecord]:
        state = self._state
        if state.role != stored.STANDBY:
            raise _rejected("This cluster is not a standby. A promotion that has started cannot be cancelled.")
        if not state.request:
            return []
        # A forced request may have replaced a planned one, which has stopped the primary.
        may_have_stopped = state.switch_number > 0 and not is_restored_standby(self.image)
        cancelled = replace(
            state,
            request=stored.CANCEL if may_have_stopped else "",
            is_detaching=False,
            allows_inconsistent=False,
            uses_later_point=False,
            discards_unsaved=False,
            saving_number=0,
            unsaved_count=0,
        )
        return [cancelled.record()]

    def _remove(self, command: Json) -> list[MetadataRecord]:
        if self._state.role != stored.PRIMARY:
            raise _rejected("Only a primary can remove a standby.")
        standby_id = _cluster_id(command)
        records = self._forgetting_loss(standby_id)
        if records or standby_id in leases_of(self.image):
            records += [*lease_removal_records(self.image, standby_id), _dismissal_record(standby_id)]
        if standby_id == self._state.predecessor_id:
            records += stored.removal_records(self.image, (stored.LINK, stored.PREDECESSOR_LINK, stored.OTHER_PRIMARY, stored.SIBLING))
        return records + self._forgetting_sibling(standby_id)

    def _forgetting_loss(self, cluster_id: str) -> list[MetadataRecord]:
        key = f"{stored.LOST_STANDBY}{cluster_id}"
        return [value_record(key, None)] if key in standby_values(self.image) else []

    def _forgetting_sibling(self, cluster_id: str) -> list[MetadataRecord]:
        if cluster_id not in stored.values_under(self.image, stored.SIBLING):
            return []
        return [value_record(f"{stored.SIBLING}{cluster_id}", None), stored.other_primary_removal(cluster_id)]

    # A standby's commands

    def _attach(self, command: Json) -> list[MetadataRecord]:
        """Give a standby a lease under which no tombstone is removed, until it reports its offsets."""
        standby_id = self._sender(command)
        standby.require_supported(command, "servers", "The standby's controller")
        leases = leases_of(self.image)
        if standby_id not in leases and len(leases) >= STANDBYS_MAX:
            raise _rejected(f"The primary already has {STANDBYS_MAX} standbys. Remove one with `odradek standby remove`.")
        present = leases.get(standby_id, Lease("", 0))
        # A late command from before a restart must not replace the lease that the standby now has.
        if present.id not in (command["replaces"], command["lease"]):
            raise _rejected("The standby's lease has changed since it sent this request.")
        lease = present._replace(id=str(command["lease"])[:CLUSTER_ID_LENGTH_MAX], renewed_ms=self.now_ms)
        records = [lease.record(standby_id), *lease_offset_records(self.image, standby_id, {}), *self._forgetting_loss(standby_id)]
        return [*records, *self._servers_records(standby_id, command), *self._forgetting_sibling(standby_id)]

    def _servers_records(self, standby_id: str, command: Json) -> list[MetadataRecord]:
        """Store a standby's addresses, for the other standbys."""
        key, servers = f"{stored.STANDBY_SERVERS}{standby_id}", str(command["servers"])
        if not servers or standby_values(self.image).get(key) == servers:
            return []
        if len(servers) > SERVERS_LENGTH_MAX:
            raise ValueError("servers")
        addresses_in(servers)
        return [value_record(key, servers)]

    def _renew(self, command: Json) -> list[MetadataRecord]:
        standby_id = self._sender(command)
        standby.require_supported(command, "servers", "The standby's controller")
        lease = leases_of(self.image).get(standby_id)
        if lease is None or lease.id != command["lease"]:
            return []
        ends = {Uuid(bytes.fromhex(topic)): [int(end) for end in offsets] for topic, offsets in command["ends"].items()}
        records: list[MetadataRecord] = [lease._replace(renewed_ms=self.now_ms).record(standby_id)]
        if self._is_dismissed(standby_id):
            # That cluster is still a standby, so a later promotion is a new decision of the operator.
            records.append(value_record(f"{stored.DISMISSED_STANDBY}{standby_id}", None))
        return [*records, *self._servers_records(standby_id, command), *lease_offset_records(self.image, standby_id, ends)]

    def _configure_backup(self, command: Json) -> list[MetadataRecord]:
        self._sender(command)
        return backup_commands.configure(self.image, command, self.now_ms)

    def _claim_backup(self, command: Json) -> list[MetadataRecord]:
        self._sender(command)
        return backup_commands.claim(self.image, command, self.now_ms)

    def _renew_backup(self, command: Json) -> list[MetadataRecord]:
        self._sender(command)
        return backup_commands.renew(self.image, command, self.now_ms)

    def _report(self, command: Json) -> list[MetadataRecord]:
        return [*trouble_records(self.image, self._sender(command), str(command["trouble"]), self.now_ms)]

    def _store_gaps(self, command: Json) -> list[MetadataRecord]:
        """A standby may have copied those logs again since the command was sent. If not, their replicas still report the gaps."""
        return [] if self._state.role == stored.STANDBY else [*gap_records(self.image, command["gaps"])]

    def _stop(self, command: Json) -> list[MetadataRecord]:
        """Stop the writes for a planned switch, or, if the command has a generation, because the standby was promoted."""
        standby_id, state = self._sender(command, may_be_standby=True), self._state
        generation, switch_number = int(command.get("generation", 0)), int(command.get("switch", 0))
        stopped = replace(state, role=stored.STOPPED, peer_id=standby_id, peer_generation=generation, switch_number=switch_number)
        if generation:
            # This cluster may have rejoined, and been promoted again, since the command was sent.
            if state.role not in (stored.PRIMARY, stored.STOPPED) or generation <= state.generation:
                return []
            # An expired lease is no reason to decline: this cluster may have been down or cut off since the promotion.
            if state.role == stored.PRIMARY and self._is_dismissed(standby_id):
                raise _rejected(f"Cluster {standby_id} is no longer a standby of this primary, so it cannot stop it.")
            return [stopped.record()]
        lease = leases_of(self.image).get(standby_id)
        if lease is None or switch_number <= lease.cancelled_switch:
            raise _rejected("The primary has resumed its writes since this switch began. Cancel the switch, and start it again.")
        if state.role != stored.PRIMARY and (state.role, state.peer_id, state.peer_generation) != (stored.STOPPED, standby_id, 0):
            raise _rejected(f"Cluster {state.peer_id} has already taken over from the primary.")
        return [] if stopped == state else [stopped.record()]

    def _announce(self, command: Json) -> list[MetadataRecord]:
        """Store that a promoted standby of this cluster, or of its predecessor, accepts writes as this cluster does."""
        sender_id = self._sender(command, may_be_standby=True)
        if self._state.role != stored.PRIMARY:
            raise _rejected("This cluster does not accept writes.")
        if command.get("is_sibling"):
            return [OtherPrimary(sender_id, self.now_ms, is_successor=False, is_sibling=True).record()]
        if self._state.generation >= int(command["generation"]):
            raise _rejected("This cluster was promoted later, and announces itself.")
        return [OtherPrimary(sender_id, self.now_ms, is_successor=True).record()]

    def _resume(self, command: Json) -> list[MetadataRecord]:
        standby_id, state = self._sender(command, may_be_standby=True), self._state
        switch_number = int(command["switch"])
        is_stopped_by_it = (state.role, state.peer_id, state.peer_generation) == (stored.STOPPED, standby_id, 0)
        if is_stopped_by_it and state.switch_number <= switch_number:
            return self._resumed(standby_id, switch_number)
        return self._cancelled(standby_id, switch_number)

    def _resumed(self, standby_id: str, switch_number: int) -> list[MetadataRecord]:
        resumed = replace(self._state, role=stored.PRIMARY, peer_id="", peer_generation=0)
        return [*self._cancelled(standby_id, switch_number), resumed.record()]

    def _cancelled(self, standby_id: str, switch_number: int) -> list[MetadataRecord]:
        lease = leases_of(self.image).get(standby_id)
        if lease is None or lease.cancelled_switch >= switch_number:
            return []
        return [lease._replace(cancelled_switch=switch_number).record(standby_id)]

    def _is_dismissed(self, standby_id: str) -> bool:
        return f"{stored.DISMISSED_STANDBY}{standby_id}" in standby_values(self.image)

    def _sender(self, command: Json, *, may_be_standby: bool = False) -> str:
        """The cluster id of the standby. The command names its primary too, because an address can lead to another cluster."""
        if command["primary_id"] != self.cluster_id:
            raise RequestRefused(ErrorCode.INCONSISTENT_CLUSTER_ID, f"The primary's address now leads to cluster {self.cluster_id}.")
        if not may_be_standby and self._state.role not in (stored.PRIMARY, stored.STOPPED):
            raise _rejected("The primary is a standby itself.")
        return _cluster_id(command)


def _cluster_id(command: Json) -> str:
    cluster_id = command["cluster_id"]
    if not isinstance(cluster_id, str) or not 0 < len(cluster_id) <= CLUSTER_ID_LENGTH_MAX:
        raise ValueError("cluster_id")
    return cluster_id


def _dismissal_record(standby_id: str) -> MetadataRecord:
    return value_record(f"{stored.DISMISSED_STANDBY}{standby_id}", "")


def _rejected(message: str) -> RequestRefused:
    return RequestRefused(ErrorCode.POLICY_VIOLATION, message)
