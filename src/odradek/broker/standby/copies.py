"""The partitions that this broker leads in a standby: finds their leaders in the primary, runs the fetchers, and reports the progress."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from functools import partial
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import NodeMustEnd, RequestRefused, SettingError
from odradek.base.events import wait_for_event
from odradek.broker.replicas.partition import Partition
from odradek.broker.standby.batch_lookup import LOG_ERRORS
from odradek.broker.standby.changed_partitions import ChangedPartitions
from odradek.broker.standby.fetcher import PrimaryFetcher
from odradek.broker.standby.partition_copy import DISK_FULL, PartitionCopy
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, broker_settings, reason_of
from odradek.broker.standby.primary_client import QUICK_TIMEOUT_S, PrimaryClient
from odradek.broker.standby.roles import ReplicaRoles
from odradek.broker.standby.saved_records import save_from
from odradek.config.broker.standby_link import StandbyLink, require_protection
from odradek.metadata import standby_state as stored
from odradek.metadata.partition_registration import PartitionRegistration
from odradek.metadata.standby_offsets import EMPTY_POINT, chosen_point_broker, point_of
from odradek.metadata.standby_state import is_restored_standby, standby_state, standby_values
from odradek.net.peer_client import Address
from odradek.protocol.messages.metadata import MetadataRequest, MetadataResponse
from odradek.protocol.standby import Json
from odradek.standby.foreign_records import LATER_EPOCH
from odradek.standby.log_comparison import Gap, decode_gaps
from odradek.standby.progress import CHECKING, CLEARED, COPYING, NOT_COMPACTED, SAVED, UNVERIFIED, ReplicaProgress
from odradek.standby.snapshot import PartitionKey

REPORTED_EPOCHS_MAX: Final = 16
CHECK_INTERVAL_S: Final = 1.0
# The primary's leaders are looked up after a failure, but not more often than this.
LOOKUP_MS_MIN: Final = 200
# A leader that has vanished causes no failure until its fetch times out.
LOOKUP_MS_MAX: Final = 5_000
# Without a failure, the partitions are looked up only if the primary's live brokers have changed, or after this time.
FULL_LOOKUP_MS_MAX: Final = 60_000
# TCP's window limits one connection over a long distance. After a large response, a broker's partitions are spread over this many
# connections for a while. The number is prime, because a broker's partition indexes have the number of brokers as their stride.
CONNECTIONS_MAX: Final = 7
SPREAD_MS: Final = 60_000
# Each saved partition waits for several flushes, and a promotion waits for all partitions.
CONCURRENT_SAVES_MAX: Final = 8


@final
class Copies:
    """Runs while the cluster is a standby."""

    def __init__(self, parts: StandbyParts) -> None:
        self._parts = parts
        self.roles = ReplicaRoles(parts, self._on_registration)
        self.settings = broker_settings(parts.configuration.static)
        self._copies: dict[Partition, PartitionCopy] = {}
        self._wake = asyncio.Event()
        self._token = ""
        self._change_token()
        # The link and the lease with which the copies were started, or None while nothing is fetched.
        self._terms: tuple[str, str] | None = None
        self._protected_link = ""
        self._client: PrimaryClient | None = None
        # By address and connection number.
        self._fetchers: dict[tuple[Address, int], tuple[PrimaryFetcher, asyncio.Task[None]]] = {}
        self._spread_until_ms: dict[Address, int] = {}
        # The address and epoch of each partition's leader in the primary.
        self._leaders: dict[PartitionKey, tuple[Address, int]] = {}
        self._looked_up_ms = -LOOKUP_MS_MAX
        self._is_outdated = False
        # The primary's live brokers when the leaders were last looked up, and when that lookup expires.
        self._addresses: dict[int, Address] = {}
        self._leaders_expire_ms = 0
        self._unfollowed = ChangedPartitions(parts)
        self._unreported = ChangedPartitions(parts)
        self._reports_count = 0
        # The gaps in the primary's logs, as the controller's last query has named them.
        self._primary_gaps: frozenset[Gap] = frozenset()
        # The log end offset up to which each leader has saved its records, or why it could not.
        self._saved: dict[Partition, int | str] = {}
        self._saving_number = 0

    def on_metadata_update(self) -> None:
        """Called before the partition registry gets the update. From here on, no response changes a log that is no longer copied."""
        self.roles.on_metadata_update()
        if self._current_terms() != self._terms:
            self.stop()
        saving_number = standby_state(self._parts.image).saving_number
        if not self._is_saving or saving_number != self._saving_number:
            # A save that is in progress keeps the previous dictionary.
            self._saved, self._saving_number = {}, saving_number
        self._wake.set()

    @property
    def _is_saving(self) -> bool:
        """Whether a rejoin or a forced promotion waits for this broker to save records."""
        state = standby_state(self._parts.image)
        return state.is_saving or state.saving_number > 0

    def _on_registration(self, partition: Partition, registration: PartitionRegistration) -> None:
        is_leader = registration.leader == partition.node_id
        if is_leader and not partition.is_leader and partition.log.log_end_offset > 0:
            # The previous leader may have appended across a gap.
            self._change_token()
        if partition in self._copies and (not is_leader or self.roles.is_being_cleared(partition)):
            self._copies.pop(partition).is_stopped = True
        self._wake.set()

    def _change_token(self) -> None:
        self._token = f"{self._parts.rng.getrandbits(64):x}"

    def _current_terms(self) -> tuple[str, str] | None:
        image = self._parts.image
        state = standby_state(image)
        is_following = state.role == stored.STANDBY and not state.is_halted and not is_restored_standby(image)
        return (standby_values(image)[stored.LINK], state.lease_id) if is_following and state.lease_id and not self._is_saving else None

    def stop(self) -> None:
        """Stop fetching."""
        for copy in self._copies.values():
            copy.is_stopped = True
        for _, task in self._fetchers.values():
            task.cancel()
        if self._client is not None:
            self._client.close()
        self._copies, self._fetchers, self._leaders, self._client, self._terms = {}, {}, {}, None, None
        self._unfollowed.mark_all()
        self._unreported.mark_all()

    async def run(self) -> None:
        """Keep the copies and fetchers in line with both clusters' leaders, until cancelled. Raises NodeMustEnd."""
        while True:
            self._require_protection()
            self._clear_remote_logs()
            if self._is_saving:
                await self._save_divergent_records()
            elif (terms := self._current_terms()) is not None:
                self._terms = terms
                await self._follow(terms[0])
                await self._check_gaps()
            await wait_for_event(self._wake, LOOKUP_MS_MIN / 1000 if self._is_outdated else CHECK_INTERVAL_S)

    def _require_protection(self) -> None:
        """The link is stored, so a node can have lost its security settings since the link was accepted. A backup follows nobody."""
        image = self._parts.image
        link_text = standby_values(image).get(stored.LINK)
        if link_text is None or link_text == self._protected_link or is_restored_standby(image):
            return
        try:
            require_protection(StandbyLink.from_text(link_text), self._parts.configuration.current)
        except SettingError as error:
            raise NodeMustEnd(str(error)) from error
        self._protected_link = link_text

    def _clear_remote_logs(self) -> None:
        """The log that is copied again has the same offsets and epochs, so it would use the remote segments of the emptied one."""
        tiered = self._parts.tiered()
        if tiered is None or not stored.values_under(self._parts.image, stored.CLEARING):
            return
        for partition in filter(self.roles.is_being_cleared, self._parts.partitions):
            self._unreported.mark(partition)
            if self._has_remote_log(partition):
                tiered.delete_segments(partition, partial(self._clearing_reason, partition))

    def _clearing_reason(self, partition: Partition) -> str | None:
        return "the log is copied again from the primary" if self.roles.is_being_cleared(partition) else None

    def _has_remote_log(self, partition: Partition) -> bool:
        tiered = self._parts.tiered()
        is_responsible = partition.is_leader and partition.log.configuration.remote_storage_enable
        return is_responsible and tiered is not None and tiered.may_have_segments(partition)

    # Fetching

    async def _follow(self, link_text: str) -> None:
        with self._unfollowed.take() as changes:
            needs_assignment = changes.is_everything or self._is_outdated
            if changes.is_everything:
                self._find_copies()
            else:
                keys = [(partition.topic_id, partition.index) for partition in changes.partitions]
                for fetcher, _ in self._fetchers.values():
                    fetcher.check(keys)
        elapsed_ms = self._parts.clock.monotonic_ms() - self._looked_up_ms
        if self._copies and elapsed_ms >= (LOOKUP_MS_MIN if self._is_outdated else LOOKUP_MS_MAX):
            was_outdated, self._is_outdated = self._is_outdated, False
            try:
                needs_assignment |= await self._look_up_leaders(link_text, is_outdated=was_outdated)
            except CALL_ERRORS as error:
                self._is_outdated = True
                for copy in self._copies.values():
                    if copy.key not in self._leaders:
                        copy.error = f"broker {self._parts.node_id} cannot reach the primary: {reason_of(error)}"
            self._looked_up_ms = self._parts.clock.monotonic_ms()
        now_ms = self._parts.clock.monotonic_ms()
        if needs_assignment or any(until_ms <= now_ms for until_ms in self._spread_until_ms.values()):
            self._assign()

    async def _check_gaps(self) -> None:
        for gap in sorted(self._primary_gaps):
            partition = self._parts.partitions.by_id(*gap.key)
            copy = None if partition is None else self._copies.get(partition)
            if copy is not None and copy.is_active and gap not in copy.checked_gaps:
                try:
                    await copy.check_gap(gap)
                except LOG_ERRORS as error:
                    copy.error = f"it was not compared with the primary's log: {reason_of(error)}"

    def _find_copies(self) -> None:
        before, self._copies = self._copies, {}
        for partition in self._parts.partitions:
            if partition.is_copy and partition.is_leader and not self.roles.is_being_cleared(partition):
                copy = self._copies[partition] = before.pop(partition) if partition in before else self._new_copy(partition)
                self._is_outdated |= copy.key not in self._leaders
        for copy in before.values():
            copy.is_stopped = True
            self._unreported.mark(copy.partition)

    def _new_copy(self, partition: Partition) -> PartitionCopy:
        return PartitionCopy(self._parts, self.roles, partition, self._change_token, self._unreported.mark)

    async def _look_up_leaders(self, link_text: str, *, is_outdated: bool) -> bool:
        """Return whether the leaders may have changed."""
        if self._client is None:
            self._client = PrimaryClient(
                self._parts, StandbyLink.from_text(link_text), lambda: standby_state(self._parts.image).peer_servers
            )
        client = self._client
        if not is_outdated and self._parts.clock.monotonic_ms() < self._leaders_expire_ms:
            # A deposed leader returns errors, unless it is isolated from its controller. Then the other brokers omit it.
            request = MetadataRequest(topics=[], allow_auto_topic_creation=False)
            response = await client.request_any(request, MetadataResponse, self._of_primary, QUICK_TIMEOUT_S)
            if client is not self._client or _addresses_in(response) == self._addresses:
                client.try_next_server()
                return False
        request = MetadataRequest(topics=None, allow_auto_topic_creation=False)
        response = await client.request_any(request, MetadataResponse, self._of_primary, QUICK_TIMEOUT_S)
        if client is not self._client:
            return False
        # One broker's metadata can be out of date.
        client.try_next_server()
        addresses = self._addresses = _addresses_in(response)
        self._leaders_expire_ms = self._parts.clock.monotonic_ms() + FULL_LOOKUP_MS_MAX
        before, self._leaders = self._leaders, {}
        for topic in response.topics:
            for partition in topic.partitions:
                key = (topic.topic_id, partition.partition_index)
                if key in before and before[key][1] > partition.leader_epoch:
                    self._leaders[key] = before[key]
                elif partition.leader_id in addresses:
                    self._leaders[key] = (addresses[partition.leader_id], partition.leader_epoch)
        return True

    def _of_primary(self, response: MetadataResponse) -> MetadataResponse:
        if response.cluster_id != standby_state(self._parts.image).peer_id:
            raise RequestRefused(ErrorCode.INCONSISTENT_CLUSTER_ID, f"its address now leads to cluster {response.cluster_id}")
        return response

    def _assign(self) -> None:
        client = self._client
        if client is None:
            return
        now_ms = self._parts.clock.monotonic_ms()
        self._spread_until_ms = {address: until_ms for address, until_ms in self._spread_until_ms.items() if until_ms > now_ms}
        assigned: dict[tuple[Address, int], dict[PartitionKey, tuple[PartitionCopy, int]]] = {}
        for copy in self._copies.values():
            leader = self._leaders.get(copy.key)
            # A deposed leader lacks the later epochs, and would make this log appear to have diverged.
            if leader is None or leader[1] < copy.partition.log.leader_epochs.latest_epoch:
                copy.error = (copy.error or "it has no leader in the primary") if leader is None else LATER_EPOCH
                self._is_outdated = True
            else:
                address, leader_epoch = leader
                number = (copy.key[0][0] + copy.key[1]) % CONNECTIONS_MAX if address in self._spread_until_ms else 0
                assigned.setdefault((address, number), {})[copy.key] = (copy, leader_epoch)
        for connection in [connection for connection in self._fetchers if connection not in assigned]:
            self._fetchers.pop(connection)[1].cancel()
        for connection, copies in assigned.items():
            if connection not in self._fetchers:
                address = connection[0]
                fetcher = PrimaryFetcher(self._parts, client, address, self._on_fetch_failure, partial(self._on_backlog, address))
                self._fetchers[connection] = (fetcher, self._parts.tasks.keep(fetcher.run, name="standby copies"))
            self._fetchers[connection][0].assign(copies)

    def _on_backlog(self, address: Address) -> None:
        was_spread = address in self._spread_until_ms
        self._spread_until_ms[address] = self._parts.clock.monotonic_ms() + SPREAD_MS
        if not was_spread:
            self._assign()

    def _on_fetch_failure(self) -> None:
        self._is_outdated = True
        self._wake.set()

    # Saving, before a rejoin or a promotion truncates the logs

    async def _save_divergent_records(self) -> None:
        remaining = iter(list(self._parts.partitions))

        async def save_remaining() -> None:
            for partition in remaining:
                await self._save_partition(partition)

        await asyncio.gather(*(save_remaining() for _ in range(CONCURRENT_SAVES_MAX)))

    async def _save_partition(self, partition: Partition) -> None:
        saved, end_offset = self._saved, partition.log.staged_end_offset
        if self._is_saving and partition.is_copy and partition.is_leader and saved.get(partition) != end_offset:
            try:
                await save_from(self._parts, partition, self._first_divergent_offset(partition))
                saved[partition] = end_offset
            except LOG_ERRORS as error:
                saved[partition] = f"its divergent records were not saved: {reason_of(error)}"

    def _first_divergent_offset(self, partition: Partition) -> int:
        image = self._parts.image
        fork = point_of(image, partition.topic_id, partition.index, chosen_point_broker(image)) or EMPTY_POINT
        if not standby_state(image).is_restored_after_fork:
            return fork.end
        # The backup may end before the fork. The records that were written after the restore have a later epoch.
        later_starts = [start_offset for epoch, start_offset in partition.log.leader_epochs.entries if epoch > fork.epoch]
        return min([fork.end, *later_starts])

    # Progress

    def report(self, query: Json) -> Json:
        """The answer to PROGRESS (`standby.progress`). If `since` is the id of the previous report, it has only the changed rows."""
        gaps = decode_gaps(query.get("gaps", ()))
        if gaps != self._primary_gaps:
            self._primary_gaps = gaps
            self._unreported.mark_all()
            self._wake.set()
        report: Json = {"token": self._token, "settings": self.settings, "saving_number": self._saving_number, "is_full": self._is_full}
        report["lease_id"] = standby_state(self._parts.image).lease_id
        report["gaps"] = [[partition.topic_id.hex(), partition.index] for partition in self.roles.gaps.copies]
        if "since" not in query:
            return report | {"partitions": self._rows_of(self._parts.partitions)}
        if query["since"] != self._report_id or self._is_saving:
            self._unreported.mark_all()
        self._reports_count += 1
        with self._unreported.take() as changes:
            # A partial report cannot remove a row.
            is_partial = not changes.is_everything and not any(partition.log.is_offline for partition in changes.partitions)
            rows = self._rows_of(changes.partitions if is_partial else self._parts.partitions)
        return report | {"partitions": rows, "id": self._report_id, "is_partial": is_partial}

    @property
    def _report_id(self) -> str:
        """It includes the token, so the report after a disruption or a restart is complete."""
        return f"{self._token}.{self._reports_count}"

    def _rows_of(self, partitions: Iterable[Partition]) -> list[list[object]]:
        is_saving = standby_state(self._parts.image).is_saving
        rows: list[list[object]] = []
        for partition in partitions:
            if not partition.is_copy or partition.log.is_offline:
                continue
            is_cleared = self.roles.is_being_cleared(partition)
            if partition.is_leader or is_saving or is_cleared:
                progress = self._progress_of(partition, is_cleared=is_cleared)
                rows.append([partition.topic_id.hex(), partition.index, partition.leader_epoch, *progress])
        return rows

    @property
    def _is_full(self) -> bool:
        """A large response can be rejected while a directory still accepts small ones."""
        directories = self._parts.logs.directories
        return any(map(directories.is_full, directories.online())) or any(copy.error == DISK_FULL for copy in self._copies.values())

    def _has_unchecked_gap(self, partition: Partition, copy: PartitionCopy | None) -> bool:
        unchecked = self._primary_gaps if copy is None else self._primary_gaps - copy.checked_gaps
        return any(gap.key == (partition.topic_id, partition.index) for gap in unchecked)

    def _progress_of(self, partition: Partition, *, is_cleared: bool) -> ReplicaProgress:
        held, copy, saved = partition.log, self._copies.get(partition), self._saved.get(partition)
        condition, error = (UNVERIFIED, "") if copy is None else (copy.condition, copy.error)
        if is_cleared and held.staged_end_offset == 0 and not self._has_remote_log(partition):
            condition = CLEARED
        elif saved == held.staged_end_offset:
            condition = SAVED
        elif isinstance(saved, str):
            error = saved
        elif condition in (UNVERIFIED, COPYING) and self._has_unchecked_gap(partition, copy):
            condition = CHECKING
        return ReplicaProgress(
            condition=condition,
            start_offset=held.log_start_offset,
            replicated_offset=held.high_watermark,
            end_offset=held.log_end_offset if held.hole_offset is None else held.hole_offset,
            active_segment_offset=held.segments.active.base_offset if held.configuration.is_compacted else NOT_COMPACTED,
            epochs=[list(entry) for entry in held.leader_epochs.entries[-REPORTED_EPOCHS_MAX:]],
            error=error,
        )


def _addresses_in(response: MetadataResponse) -> dict[int, Address]:
    return {broker.node_id: Address(broker.host, broker.port) for broker in response.brokers}
