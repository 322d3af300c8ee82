"""Takes a snapshot of a primary, on the broker that its standby has queried.

The other leaders hold their high watermarks, this broker reads its own, and the holds are released. Then the committed metadata shows
whether those brokers were still the leaders. Any failure only fails the query, which the standby repeats.

A snapshot delays the primary's clients, so it normally takes two round trips to each other leader, and writes nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final, NamedTuple, cast, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid
from odradek.broker.standby.accepted_gaps import AcceptedGaps
from odradek.broker.standby.holds import Holds
from odradek.broker.standby.parts import CALL_ERRORS, StandbyParts, reason_of
from odradek.config.broker.own_settings import STANDBY_HOLD_MAX_MS, STANDBY_LEASE_MS
from odradek.config.topic.followed_defaults import followed_defaults
from odradek.metadata import standby_state as stored
from odradek.metadata.backup_leases import BACKUP
from odradek.metadata.image import MetadataImage
from odradek.metadata.partition_registration import NO_LEADER
from odradek.metadata.standby_offsets import leases_of
from odradek.metadata.standby_state import history_generation, standby_state
from odradek.metadata.topics import TopicsImage
from odradek.protocol import standby
from odradek.protocol.messages.incremental_alter_configs import IncrementalAlterConfigsResponse
from odradek.protocol.standby import Json
from odradek.standby import cluster_settings, inherited_defaults, separate_users
from odradek.standby.log_comparison import Gap, decode_gaps, encode_gaps, without_gaps
from odradek.standby.quorum_views import QuorumView, committed_end
from odradek.standby.readings import Reading, decode_readings, encode_readings, missing_readings, offline_readings, topics_of
from odradek.standby.snapshot import EncodedMetadata, TopicSnapshot, copied_partitions, encode_metadata, encode_topics, partition_names

FIRST_HOLD_MS: Final = 10
# One for each standby that a primary can have.
REMEMBERED_MAX: Final = 8
# A voter that does not respond must not delay every snapshot until it is fenced.
VOTERS_SKIPPED_MS: Final = 30_000


class _Instant(NamedTuple):
    """The readings of one instant, each broker's switch number, and the brokers' Raft states after that instant."""

    readings: list[Reading]
    switch_numbers: set[int]
    views: list[QuorumView]
    # What the other brokers have added to their readings (`_gap_report`).
    gap_reports: Sequence[Json] = ()


@final
class Snapshots:
    """Answers SNAPSHOT, and the queries that it sends to the other brokers."""

    def __init__(self, parts: StandbyParts, gaps: AcceptedGaps) -> None:
        self._parts = parts
        self._gaps = gaps
        # The gaps that the brokers of the last snapshot have accepted. Their present leaders confirm them in the next one.
        self._marked_gaps: frozenset[Gap] = frozenset()
        self._follower_reports: tuple[TopicsImage, list[Json]] | None = None
        self._holds = Holds(parts.partitions)
        self._limit_ms = FIRST_HOLD_MS
        self._skips_voters_until_ms = 0
        self._encoded: tuple[Sequence[object], dict[str, str], EncodedMetadata] | None = None
        # The id and the topics of the last snapshot for each standby, by cluster id, oldest first.
        self._sent: dict[str, tuple[str, dict[Uuid, TopicSnapshot]]] = {}
        self._sent_count = 0
        # The id of the last hold, and its readings: those that this broker has sent, and those that it has received from each other one.
        self._released: tuple[str, list[Reading]] = ("", [])
        self._received: tuple[str, dict[int, list[Reading]]] = ("", {})
        # The other leaders, if they all took part in the last snapshot.
        self._responsive: list[int] = []
        # The topics for which `_leaders` was computed, and its result.
        self._known_leaders: tuple[TopicsImage, set[int]] | None = None

    def prepare(self, query: Json) -> Json:
        if not query.get("may_omit"):
            self._holds.check_ready()
        return {"marked_gaps": encode_gaps(self._gaps.marked), "quorum": self._view().to_json()}

    def hold(self, query: Json) -> Json:
        limit_ms = min(int(query["limit_ms"]), self._parts.configuration[STANDBY_HOLD_MAX_MS])
        self._holds.hold(str(query["id"]), limit_ms, may_omit=bool(query.get("may_omit")))
        return {"switch": self._switch_number}

    async def release(self, query: Json) -> Json:
        readings = self._holds.release(str(query["id"]))
        # The responses that the hold has delayed leave first.
        await asyncio.sleep(0)
        if readings is None:
            return {"readings": None}
        last_id, last_readings = self._released
        self._released = (str(query["id"]), readings)
        encoded = encode_readings(readings, last_readings if query.get("since") == last_id else None)
        return {**encoded, "quorum": self._view().to_json(), **await self._gap_report(decode_gaps(query.get("gaps", ())))}

    async def _gap_report(self, marked_elsewhere: frozenset[Gap]) -> Json:
        """The gaps that this broker has accepted, and those that the logs have which it leads."""
        marked = self._gaps.marked
        if not marked and not marked_elsewhere:
            return {}
        return {"marked_gaps": encode_gaps(marked), "gaps": encode_gaps(await self._gaps.confirm(marked | marked_elsewhere))}

    async def _confirmed_gaps(self, other_reports: Sequence[Json]) -> frozenset[Gap]:
        reports = [*other_reports, *await self._reports_of_followers()]
        reports.append(await self._gap_report(self._marked_gaps | _marked_in(reports)))
        marked = _marked_in(reports)
        confirmed = decode_gaps(row for report in reports for row in report.get("gaps", ()))
        unconfirmed, self._marked_gaps = marked - confirmed - self._marked_gaps, marked
        if unconfirmed and other_reports:
            raise RequestRefused(ErrorCode.LEADER_NOT_AVAILABLE, "Its leaders are checking their logs after a power loss.")
        return confirmed

    async def _reports_of_followers(self) -> list[Json]:
        """The gaps of the brokers that lead nothing, and so take no part in a snapshot. Accepting a gap changes the topics' metadata."""
        image = self._parts.image
        if self._follower_reports is None or self._follower_reports[0] is not image.topics:
            running = {broker_id for broker_id, broker in image.cluster.brokers.items() if not broker.is_fenced}
            follower_ids = sorted(running - self._leaders(image) - {self._parts.node_id})
            try:
                reports = await self._query_all(follower_ids, {"op": standby.PREPARE}) if follower_ids else []
            except RequestRefused:
                # A failed follower must not prevent a snapshot. The topics change again when it leaves or joins an ISR.
                reports = [] if self._follower_reports is None else self._follower_reports[1]
            self._follower_reports = (image.topics, reports)
        return self._follower_reports[1]

    async def take(self, query: Json) -> Json:
        """Raises RequestRefused with the reason why there is no snapshot now."""
        self._require_primary(query)
        allows_offline = bool(query.get("allow_offline"))
        # A backup also does without a partition whose leader is changing, or waits for its ISR.
        may_omit = allows_offline and query["cluster_id"].startswith(BACKUP)
        readings, switch_numbers, views, gap_reports = await self._read_all(allows_offline=allows_offline, may_omit=may_omit)
        gaps = await self._confirmed_gaps(gap_reports)
        await self._sync(views)
        self._require_primary(query)
        image = self._parts.image
        try:
            offline, topics = [], topics_of(image, readings)
        except RequestRefused:
            if not allows_offline:
                raise
            offline = missing_readings(image, readings) if may_omit else offline_readings(image)
            readings += offline
            topics = topics_of(image, readings)
        for topic_id, index in {gap.key for gap in gaps if gap.topic_id in topics}:
            points = topics[topic_id].partitions
            points[index] = without_gaps(points[index], (gap for gap in gaps if gap.key == (topic_id, index)))
        is_final = switch_numbers == {self._switch_number} and all(reading.is_final for reading in readings)
        lease = leases_of(image).get(query["cluster_id"])
        encoded = self._encode(image)
        return {
            "cluster_id": self._parts.cluster_id,
            "generation": history_generation(image),
            "loss_generation": stored.loss_generation(image),
            "lease_id": "" if lease is None else lease.id,
            "lease_ms": self._parts.configuration[STANDBY_LEASE_MS],
            "final_switch": self._switch_number if is_final and standby_state(image).peer_id == query["cluster_id"] else 0,
            **self._encode_topics(query, topics),
            "offline": [[reading.topic_id.hex(), reading.partition] for reading in offline],
            "gaps": encode_gaps(gaps),
            "digest": encoded.digest,
            "records": [] if encoded.digest == query["digest"] else encoded.records,
        }

    def _encode_topics(self, query: Json, topics: dict[Uuid, TopicSnapshot]) -> Json:
        standby_id = str(query["cluster_id"])
        last_id, last_topics = self._sent.pop(standby_id, ("", None))
        self._sent_count += 1
        # A restart registers the broker again, so the metadata offset keeps the ids of two processes apart.
        snapshot_id = f"{self._parts.node_id}.{self._parts.image.offset}.{self._parts.clock.now_ms()}.{self._sent_count}"
        self._sent[standby_id] = (snapshot_id, topics)
        if len(self._sent) > REMEMBERED_MAX:
            del self._sent[next(iter(self._sent))]
        return {"id": snapshot_id, **encode_topics(topics, last_topics if query.get("since") == last_id else None)}

    @property
    def _switch_number(self) -> int:
        """The planned switch for which this broker has stopped its writes, or 0."""
        state = standby_state(self._parts.image)
        return state.switch_number if state.role == stored.STOPPED else 0

    def _require_primary(self, query: Json) -> None:
        if query["primary_id"] not in ("", self._parts.cluster_id):
            raise RequestRefused(ErrorCode.INCONSISTENT_CLUSTER_ID, f"Its address now leads to cluster {self._parts.cluster_id}.")
        if standby_state(self._parts.image).role not in (stored.PRIMARY, stored.STOPPED):
            raise RequestRefused(ErrorCode.POLICY_VIOLATION, "It is a standby itself.")
        if query["cluster_id"] == self._parts.cluster_id:
            raise RequestRefused(ErrorCode.POLICY_VIOLATION, "It has the standby's cluster id. Format the standby with another one.")

    async def _read_all(self, *, allows_offline: bool, may_omit: bool) -> _Instant:
        image = self._parts.image
        leaders = self._leaders(image)
        if NO_LEADER in leaders and not allows_offline:
            offline = [key for key, registration in copied_partitions(image).items() if not registration.has_leader]
            raise RequestRefused(ErrorCode.LEADER_NOT_AVAILABLE, f"No broker leads {partition_names(image, offline)}.")
        others = sorted(leaders - {NO_LEADER, self._parts.node_id})
        if not others:
            return _Instant(self._holds.read(may_omit=may_omit), {self._switch_number}, [self._view()])
        responsive, self._responsive = self._responsive, []
        if responsive != others:
            # This opens the connections, and keeps a broker that stays down from causing further holds on the others.
            preparation = {"op": standby.PREPARE, "may_omit": may_omit}
            self.prepare(preparation)
            await self._query_all(others, preparation)
        hold_id = f"{self._parts.node_id}.{self._parts.rng.getrandbits(64)}"
        last_id, last_readings = self._received
        try:
            holders = await self._query_all(others, {"op": standby.HOLD, "id": hold_id, "limit_ms": self._limit_ms, "may_omit": may_omit})
            readings, switch_numbers = self._holds.read(may_omit=may_omit), {self._switch_number}
        finally:
            since = {"since": last_id} if last_readings.keys() >= set(others) else {}
            gaps = encode_gaps(self._marked_gaps)
            reports = await self._query_all(others, {"op": standby.RELEASE, "id": hold_id, "gaps": gaps, **since})
        if any(report["readings"] is None for report in reports):
            expired_ms = self._limit_ms
            self._limit_ms = min(2 * expired_ms, self._parts.configuration[STANDBY_HOLD_MAX_MS])
            reason = f"Its brokers did not all respond within {expired_ms} ms (odradek.standby.hold.max.ms)."
            raise RequestRefused(ErrorCode.LEADER_NOT_AVAILABLE, reason)
        self._limit_ms = max(FIRST_HOLD_MS, self._limit_ms * 9 // 10)
        received = {}
        for broker_id, report in zip(others, reports, strict=True):
            standby.require_supported(report, "quorum", f"Broker {broker_id}")
            received[broker_id] = decode_readings(report, last_readings.get(broker_id, []))
            readings += received[broker_id]
        self._received, self._responsive = (hold_id, received), others
        views = [self._view(), *(QuorumView.from_json(report["quorum"]) for report in reports)]
        return _Instant(readings, switch_numbers | {holder["switch"] for holder in holders}, views, reports)

    def _leaders(self, image: MetadataImage) -> set[int]:
        """The leaders of the copied partitions, with NO_LEADER if one is offline."""
        if self._known_leaders is None or self._known_leaders[0] is not image.topics:
            self._known_leaders = (image.topics, {registration.leader for registration in copied_partitions(image).values()})
        return self._known_leaders[1]

    def _view(self) -> QuorumView:
        node = self._parts.controller.raft.node
        if node.high_watermark is None:
            return QuorumView(node.key, node.epoch)
        return QuorumView(node.key, node.epoch, node.high_watermark, tuple(voter.key for voter in node.voters.by_node_id.values()))

    async def _query_all(self, broker_ids: list[int], query: Json) -> list[Json]:
        results = await asyncio.gather(*(self._parts.query_broker(broker_id, query) for broker_id in broker_ids), return_exceptions=True)
        reports = []
        for broker_id, result in zip(broker_ids, results, strict=True):
            if isinstance(result, CALL_ERRORS):
                raise RequestRefused(ErrorCode.BROKER_NOT_AVAILABLE, f"Broker {broker_id}: {reason_of(result)}.")
            if isinstance(result, BaseException):
                raise result
            reports.append(result)
        return reports

    async def _sync(self, views: list[QuorumView]) -> None:
        """Return once this broker has applied all metadata that was committed before the views were taken."""
        controller = self._parts.controller
        if controller.is_active and controller.raft.node.is_whole_quorum:
            return
        end_offset = committed_end(views)
        if end_offset is None:
            end_offset = committed_end([*views, *await self._views_of_other_voters(views)])
        if end_offset is not None and self._parts.image.offset + 1 >= end_offset:
            return
        # The controller commits an empty record, which every voter has to flush.
        request = standby.command_request({"op": standby.SYNC})
        response = await self._parts.link.decide(request, request.VERSION_MAX)
        await self._parts.wait_for_metadata(standby.command_offset(cast(IncrementalAlterConfigsResponse, response)))

    async def _views_of_other_voters(self, views: Sequence[QuorumView]) -> list[QuorumView]:
        """Those of the brokers that lead nothing. A query costs the primary less than a record that every voter flushes."""
        image, now_ms = self._parts.image, self._parts.clock.monotonic_ms()
        running = {broker_id for broker_id, broker in image.cluster.brokers.items() if not broker.is_fenced}
        node = self._parts.controller.raft.node
        voter_ids = sorted(running.intersection(node.voters.by_node_id) - {view.key.node_id for view in views})
        if node.leader_id not in running or now_ms < self._skips_voters_until_ms:
            return []
        try:
            reports = await self._query_all(voter_ids, {"op": standby.PREPARE, "may_omit": True})
        except RequestRefused:
            self._skips_voters_until_ms = now_ms + VOTERS_SKIPPED_MS
            return []
        # In a rolling upgrade, a broker of 0.7.0 responds without its view.
        return [QuorumView.from_json(report["quorum"]) for report in reports if "quorum" in report]

    def _encode(self, image: MetadataImage) -> EncodedMetadata:
        settings = self._parts.configuration.current
        configs = [values for resource, values in image.configs.by_resource.items() if not stored.is_state_resource(resource)]
        sources = [settings, image.topics, image.features, image.acls, image.scram, image.client_quotas, image.delegation_tokens, *configs]
        marks = inherited_defaults.snapshot_marks(image) | separate_users.snapshot_marks(image)
        marks |= cluster_settings.snapshot_marks(image, settings)
        if self._encoded is None or list(map(id, self._encoded[0])) != list(map(id, sources)) or self._encoded[1] != marks:
            self._encoded = (sources, marks, encode_metadata(image, followed_defaults(settings), marks))
        return self._encoded[2]


def _marked_in(reports: Sequence[Json]) -> frozenset[Gap]:
    return decode_gaps(row for report in reports for row in report.get("marked_gaps", ()))
