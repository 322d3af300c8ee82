"""Marks the END records of a transaction topic with the topics that are under repair; see `odradek.changes.transactions`."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from typing import final

from odradek.base.errors import OdradekError
from odradek.changes.channels import UNSETTLED_HEADER
from odradek.changes.transactions import unsettled_text
from odradek.connect.cdc.common.transactions import transaction_topic
from odradek.connect.cdc.repair.job import Parts
from odradek.connect.data.record import ConnectHeader, ConnectRecord
from odradek.connect.data.schema import STRING

log = logging.getLogger("odradek.connect")


@final
class UnsettledTopics:
    def __init__(self, parts: Parts) -> None:
        self._parts = parts
        self._unrouted_topic = transaction_topic(parts.capture.settings)
        # The text for the topics under repair, with the revision of the watch.
        self._repaired = -1, ""

    async def start(self) -> None:
        """The topic shows to a new view that the source has transaction metadata. Its first record creates it otherwise."""
        topic, topics = self._parts.outlet.routed(self._unrouted_topic), self._parts.topics
        try:
            if not (await (await topics.admin()).describe_topics([topic])).topics[topic].partitions:
                await topics.create(topic, is_compacted=False)
        except OdradekError as error:
            log.warning(
                "a source cannot warn the readers of its topics",
                extra={"topic": topic, "reason": str(error), "help": "check that the worker may describe and create the topic"},
            )

    @property
    def is_due(self) -> bool:
        """Whether the last poll needs `before_send`."""
        return bool(self._repaired_topics())

    def before_send(self, records: Sequence[ConnectRecord]) -> None:
        if repaired := self._repaired_topics():
            for record in filter(self._is_end, records):
                _mark(record, repaired)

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

    def _repaired_topics(self) -> str:
        watch = self._parts.watch
        if self._repaired[0] != watch.revision:
            # Tables that stay blocked would fill the list, and then it would name all topics.
            topics = {
                state.topic for name, state in watch.states.items() if state.is_pending and not (state.filling or watch.is_ruled_out(name))
            }
            self._repaired = watch.revision, unsettled_text(topics)
        return self._repaired[1]


def _mark(end: ConnectRecord, unsettled: str) -> None:
    others = [header for header in end.headers if header.key != UNSETTLED_HEADER]
    end.headers = (*others, ConnectHeader(UNSETTLED_HEADER, unsettled, STRING))
