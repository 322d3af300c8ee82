"""Follows a topic as server-sent events.

The stream never skips records unnoticed. Its positions are checked against the log at the start and whenever the topic changes. If
retention has passed them, or the log was rewound or replaced, the stream fails, or with `on_gap=continue` sends a `gap` event.
"""

from __future__ import annotations

import asyncio
import re
from contextlib import suppress
from functools import partial
from typing import Final, final

import msgspec

from odradek.base.errors import OdradekError
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ZERO_UUID, TopicPartition
from odradek.client import Consumer
from odradek.client.connection.core.cluster import TopicDescription
from odradek.client.consumer.core.fetched_part import ConsumerRecord
from odradek.client.consumer.errors import NoOffset, RecordsLost
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.rest.call import Call, integer
from odradek.rest.consume.event_id import event_id, history_text, parse_event_id
from odradek.rest.consume.formats import EventFormat
from odradek.rest.errors import PARTITION_NOT_FOUND, RestError, rest_error
from odradek.rest.schemas import in_thread
from odradek.rest.settings import KAFKA_TIMEOUT_S

MEDIA_TYPE: Final = "text/event-stream"
PARTITIONS_MAX: Final = 1_000
# An id grows with the partitions. With more than these, only the last event of each poll has one.
ID_PER_EVENT_PARTITIONS_MAX: Final = 64
# The interval of metadata checks, and of comments that keep an idle connection open.
CHECK_INTERVAL_S: Final = 5.0
# The response waits this long for the first fetch, so that a denied read gets its HTTP status.
FIRST_POLL_S: Final = 0.25


async def follow(call: Call) -> None:
    stream, last = EventStream(call), b""
    call.callers.check_consumer_limit(call.caller)
    call.caller.streams += 1
    try:
        await call.while_connected(stream.run())
    except OdradekError as error:
        if not call.status:
            raise
        call.audit(rest_error(error).status)
        last = _event(b"error", rest_error(error).as_json())
    finally:
        call.caller.streams -= 1
    await call.write(last, is_last=True)


def should_reconnect(call: Call, failure: RestError) -> bool:
    is_temporary = failure.status == 429 or failure.status >= 500
    return is_temporary and call.scope["method"] == "GET" and MEDIA_TYPE in call.headers.get("accept", "")


async def request_reconnect(call: Call, failure: RestError) -> None:
    """Report the failure in a stream that ends, because `EventSource` never reconnects after a status other than 200."""
    call.media_type, last_id = MEDIA_TYPE, call.headers.get("last-event-id", "")
    # By the specification, a new stream's event without an id resets the client's last id.
    position = f"id: {last_id}\n" if re.fullmatch(r"[\w.-]+", last_id, re.ASCII) else ""
    await call.start(200)
    await call.write(position.encode() + _event(b"error", failure.as_json()), is_last=True)


@final
class EventStream:
    def __init__(self, call: Call) -> None:
        query = call.query("from", "partitions", "on_gap", "last_event_id")
        self._call, self._topic = call, call.path["topic"]
        self._start, self._on_gap = query.get("from", "latest"), query.get("on_gap", "fail")
        if self._start not in ("earliest", "latest") or self._on_gap not in ("fail", "continue"):
            raise RestError(400, "from must be earliest or latest, and on_gap must be fail or continue")
        self._chosen = {integer(one, "a partition") for one in query["partitions"].split(",")} if "partitions" in query else None
        last_id = call.headers.get("last-event-id") or query.get("last_event_id")
        self._positions = parse_event_id(self._topic, last_id) if last_id else {}
        self._format = EventFormat(call.caller.schemas.registry if call.settings.registry_urls else None)

    async def run(self) -> None:
        while True:
            topic = await self._call.caller.topic(self._topic)
            async with self._call.caller.new_consumer({"auto.offset.reset": "none"}) as consumer:
                if gaps := await self._locate(consumer, topic):
                    if self._on_gap == "fail":
                        raise RestError(410, f"{gaps[0]}; add ?on_gap=continue to read the records that remain")
                    await self._write(b"".join(_event(b"gap", {"message": one}) for one in gaps))
                with suppress(NoOffset, RecordsLost, LogDiverged):
                    await self._follow(consumer, topic)
            await asyncio.sleep(FIRST_POLL_S)

    async def _locate(self, consumer: Consumer, topic: TopicDescription) -> list[str]:
        """Make the positions valid in the current log, and describe the gaps."""
        indexes, known, gaps = sorted(self._chosen or topic.partitions), self._positions, []
        if missing := set(indexes) - topic.partitions.keys():
            raise RestError(PARTITION_NOT_FOUND, f"topic {topic.name} has no partition {min(missing)}")
        if len(indexes) > PARTITIONS_MAX:
            raise RestError(400, f"a stream follows at most {PARTITIONS_MAX} partitions; choose some with ?partitions=0,1,2")
        partitions = [TopicPartition(topic.name, index) for index in indexes]
        starts = await consumer.offsets_at(LATEST_TIMESTAMP if self._start == "latest" and not known else EARLIEST_TIMESTAMP, partitions)
        if any(one.topic_id not in (topic.topic_id, ZERO_UUID) for one in known.values()):
            known, gaps = {}, [f"the topic {topic.name} was deleted and recreated"]
        gaps += [f"{topic.name}-{index} no longer exists" for index in known.keys() - topic.partitions.keys()]
        # All records of a partition that was added later are new to the caller.
        wanted = {one: known.get(one.partition, LogPosition(0 if known else starts[one], topic.topic_id)) for one in partitions}
        checked = await check_positions(self._call.caller.admin.requester, wanted, KAFKA_TIMEOUT_S)
        self._positions = {}
        for one in partitions:
            if isinstance(position := checked[one], LogDiverged):
                gaps.append(str(position))
                position = position.resume
            if position.offset < starts[one]:
                gaps.append(f"offsets {position.offset} to {starts[one] - 1} of {one} were deleted before they were read")
                position = LogPosition(starts[one], topic.topic_id)
            self._positions[one.partition] = position
        return gaps

    async def _follow(self, consumer: Consumer, topic: TopicDescription) -> None:
        """Send events until the topic is replaced or gains partitions."""
        caller, history = self._call.caller, consumer.track_history()
        await consumer.assign(TopicPartition(topic.name, index) for index in self._positions)
        for one in consumer.assignment:
            history.seek(one, self._positions[one.partition])
        opening, checked_s = self._position_event(), caller.now_s()
        while True:
            records = await consumer.get_many(timeout_s=FIRST_POLL_S if opening else CHECK_INTERVAL_S)
            offsets = {index: one.offset for index, one in self._positions.items()}
            moved = {one.partition: history.position(one, at) for one, at in consumer.positions().items() if at != offsets[one.partition]}
            self._positions |= moved
            if records:
                events = await in_thread(partial(self._record_events, records, offsets))
            else:
                events = self._position_event() if moved else b":\n\n"
            await self._write(opening + events)
            self._call.callers.records["delivered"] += len(records)
            opening = b""
            if not records or caller.now_s() - checked_s >= CHECK_INTERVAL_S:
                current, checked_s = await caller.topic(topic.name), caller.now_s()
                if current.topic_id != topic.topic_id or len(current.partitions) > len(topic.partitions):
                    return

    def _record_events(self, records: list[ConsumerRecord], before: dict[int, int]) -> bytes:
        history, offsets, lines = history_text(self._topic, self._positions), dict(before), []
        for record in records:
            offsets[record.partition] = record.offset + 1
            if record is records[-1]:
                # These also pass transaction markers and aborted records, whose deletion is not a gap.
                offsets = {index: one.offset for index, one in self._positions.items()}
            lines.append(b"data: %s\n" % self._format.render(record))
            has_id = record is records[-1] or len(offsets) <= ID_PER_EVENT_PARTITIONS_MAX
            lines.append(b"id: %s\n\n" % event_id(history, offsets.values()) if has_id else b"\n")
        return b"".join(lines)

    def _position_event(self) -> bytes:
        offsets = {index: one.offset for index, one in self._positions.items()}
        return b"id: %s\n%s" % (event_id(history_text(self._topic, self._positions), offsets.values()), _event(b"position", offsets))

    async def _write(self, data: bytes) -> None:
        if not self._call.status:
            self._call.media_type = MEDIA_TYPE
            self._call.response_headers.append((b"x-accel-buffering", b"no"))
            await self._call.start(200)
        await self._call.write(data)
        # The transport receives the data in the next turn, and only then applies backpressure.
        await asyncio.sleep(0)


def _event(name: bytes, data: object) -> bytes:
    return b"event: %s\ndata: %s\n\n" % (name, msgspec.json.encode(data))
