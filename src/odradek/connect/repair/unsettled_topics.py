"""Reports to the readers of a transaction topic which topics are unsettled; see `odradek.changes.transactions`.

The status lists a topic before the first record that unsettles it is sent, and until the last one is stored.
"""

from __future__ import annotations

import asyncio
import logging
import time
from collections.abc import Sequence
from contextlib import suppress
from typing import final

from odradek.changes.channels import UNSETTLED_HEADER
from odradek.changes.transactions import ALL_TOPICS, unsettled_text
from odradek.client.admin.admin import Admin
from odradek.client.errors import ClientError
from odradek.client.history.source_groups.status import read_reasons, write_reason
from odradek.connect.connectors.cdc.capture import LogPosition
from odradek.connect.connectors.cdc.transactions import transaction_topic
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import STRING
from odradek.connect.plugin.errors import RetriableError
from odradek.connect.repair.job import Parts
from odradek.connect.repair.reader_warnings import REFRESH_S, RETRY_S, TIMEOUT_S
from odradek.connect.store.errors import StoreFailed
from odradek.connect.tasks.host import TaskPlan
from odradek.security.acl import AclOperation

log = logging.getLogger("odradek.connect")


@final
class UnsettledTopics:
    """A failure does not stop the capture, because most readers do not need the status."""

    def __init__(self, plan: TaskPlan, parts: Parts) -> None:
        self._plan, self._parts, self._capture = plan, parts, parts.capture
        self._unrouted_topic = transaction_topic(parts.capture.settings)
        self._topic = parts.outlet.routed(self._unrouted_topic)
        # A snapshot reads rows that are newer than the stream, so it lasts until the stream has passed its end.
        self._is_in_snapshot = False
        # That position, and the number of the connection in which it is valid.
        self._snapshot_end: tuple[int, LogPosition] | None = None
        # None until the previous task's status has been read.
        self._published: str | None = None
        self._retry_s = self._refresh_s = 0.0
        # The text for the topics under repair, with the revision of the watch.
        self._repaired = -1, ""

    @property
    def is_due(self) -> bool:
        """Whether the last poll needs the next two calls."""
        return self._is_in_snapshot or self._capture.is_snapshotting or bool(self._published)

    async def before_send(self, records: Sequence[ConnectRecord]) -> None:
        if self._capture.is_snapshotting:
            self._is_in_snapshot, self._snapshot_end = True, None
        if repaired := self._repaired_topics():
            for record in filter(self._is_end, records):
                _mark(record, repaired)
        await self.publish()

    def omit_suspended(self, record: ConnectRecord) -> None:
        """Remove the suspended tables from the counts of an END record, because a view would wait for their events."""
        if not self._is_end(record):
            return
        counts = record.value["data_collections"]
        kept = [count for count in counts if count["data_collection"] not in self._parts.watch.suspended]
        record.value["data_collections"] = kept
        record.value["event_count"] = sum(count["event_count"] for count in kept)
        _mark(record, self._repaired_topics())

    def has_topic(self, unrouted_topic: str) -> bool:
        return unrouted_topic == self._unrouted_topic

    def _is_end(self, record: ConnectRecord) -> bool:
        return record.topic == self._unrouted_topic and record.value["status"] == "END"

    async def after_send(self) -> None:
        if self._is_in_snapshot and not self._capture.is_snapshotting:
            with suppress(RetriableError):
                self._is_in_snapshot = not await self._has_passed_snapshot()
        await self.publish()

    async def _has_passed_snapshot(self) -> bool:
        capture = self._capture
        if not capture.connection_count:
            return self._plan.config.get("snapshot.mode", "").lower() == "initial_only"
        if self._snapshot_end is None or self._snapshot_end[0] != capture.connection_count:
            self._snapshot_end = await capture.in_thread(lambda: (capture.connection_count, capture.snapshot_end()))
        return capture.has_passed(self._snapshot_end[1])

    def _repaired_topics(self) -> str:
        watch = self._parts.watch
        if self._repaired[0] != watch.revision:
            # Tables that stay blocked would fill the list, and then it would name all topics.
            topics = {
                state.topic for name, state in watch.states.items() if state.is_pending and not (state.filling or watch.is_ruled_out(name))
            }
            self._repaired = watch.revision, unsettled_text(topics)
        return self._repaired[1]

    def _status(self) -> str:
        return ALL_TOPICS if self._is_in_snapshot else self._repaired_topics()

    async def publish(self) -> None:
        now_s = time.monotonic()
        if now_s < self._retry_s or (self._status() == self._published and now_s < self._refresh_s):
            return
        if self._published:
            await self._parts.output.flush()
        try:
            async with asyncio.timeout(TIMEOUT_S):
                problem = await self._parts.host.topic_problem(AclOperation.WRITE, self._topic)
                if not problem:
                    await self._write()
        except (ClientError, TimeoutError, StoreFailed) as error:
            problem = str(error) or f"Kafka has not responded within {TIMEOUT_S:g} s"
        if problem and not self._retry_s:
            log.warning("a source cannot warn the readers of its topics", extra={"task": str(self._plan.id), "reason": problem})
        self._retry_s, self._refresh_s = (now_s + RETRY_S, 0.0) if problem else (0.0, now_s + REFRESH_S)

    async def _write(self) -> None:
        async with Admin(settings=self._plan.client.admin()) as admin:
            if self._published is None:
                # The status needs the topic, which also shows to a new view that the source has transaction metadata.
                if not (await admin.describe_topics([self._topic])).topics[self._topic].partitions:
                    await self._parts.topics.create(self._topic, is_compacted=False)
                self._published = (await read_reasons(admin, [self._topic])).get(self._topic, "")
                self._is_in_snapshot |= self._published == ALL_TOPICS or self._capture.starts_with_snapshot
            if (status := self._status()) or self._published:
                await write_reason(admin, self._topic, status)
            self._published = status


def _mark(end: ConnectRecord, unsettled: str) -> None:
    others = [header for header in end.headers if header.key != UNSETTLED_HEADER]
    end.headers = (*others, ConnectHeader(UNSETTLED_HEADER, unsettled, STRING))
