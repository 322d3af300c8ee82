"""The consumer routes of the v2 API."""

from __future__ import annotations

import asyncio
import uuid
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from datetime import datetime
from typing import Annotated, Final

import re2
from msgspec import Meta, field

from odradek.base.errors import SettingError
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client.consumer.core.offsets import OffsetAndMetadata
from odradek.rest.call import Body, Call, integer
from odradek.rest.consume.formats import V2Format
from odradek.rest.consume.instance import ConsumerInstance
from odradek.rest.errors import CONSUMER_EXISTS, CONSUMER_NOT_FOUND, FORMAT_MISMATCH, ILLEGAL_STATE, INVALID_CONSUMER_CONFIG, RestError
from odradek.rest.schemas import FORMATS
from odradek.rest.settings import ADVERTISED, READ_BYTES, READ_MS, READ_WAIT_MS_MAX
from odradek.web.negotiation import JSON_TYPE, MediaTypes
from odradek.web.paths import quoted_segment

PARTITIONS_MAX: Final = 10_000
# The turns of the event loop in which a closed connection cancels its read.
DISCONNECT_TURNS: Final = 8

Name = Annotated[str, Meta(min_length=1, max_length=249)]


class NewInstance(Body):
    id: Name | None = None
    name: Name | None = None
    format: str | None = None
    reset: str | None = field(default=None, name="auto.offset.reset")
    auto_commits: bool | None = field(default=None, name="auto.commit.enable")
    bytes_min: Annotated[int, Meta(ge=-1, le=10_000_000)] | None = field(default=None, name="fetch.min.bytes")
    collect_ms: Annotated[int, Meta(ge=0)] | None = field(default=None, name="consumer.request.timeout.ms")
    # Karapace has this one.
    refresh_ms: Annotated[int, Meta(ge=100)] | None = field(default=None, name="topic.metadata.refresh.interval.ms")


class Subscription(Body):
    topics: Annotated[list[Name], Meta(max_length=PARTITIONS_MAX)] | None = None
    topic_pattern: Annotated[str, Meta(max_length=10_000)] | None = None


class Partition(Body):
    topic: Name
    partition: Annotated[int, Meta(ge=0, lt=2**31)]

    @property
    def key(self) -> TopicPartition:
        return TopicPartition(self.topic, self.partition)


class Offset(Partition):
    offset: Annotated[int, Meta(ge=-1, lt=2**63 - 1)]
    metadata: Annotated[str, Meta(max_length=4_096)] | None = None


class Timestamp(Partition):
    timestamp: Annotated[datetime, Meta(tz=True)]
    metadata: str | None = None


class Partitions(Body):
    partitions: Annotated[list[Partition], Meta(max_length=PARTITIONS_MAX)]


class Offsets(Body):
    offsets: Annotated[list[Offset], Meta(max_length=PARTITIONS_MAX)] | None = None


class Positions(Offsets):
    timestamps: Annotated[list[Timestamp], Meta(max_length=PARTITIONS_MAX)] | None = None


@asynccontextmanager
async def _instance(call: Call) -> AsyncIterator[ConsumerInstance]:
    key = call.path["group"], call.path["name"]
    if isinstance(instance := call.caller.instances.get(key), ConsumerInstance):
        async with instance.lock:
            if call.caller.instances.get(key) is instance:
                try:
                    yield instance
                finally:
                    instance.used_s = call.caller.now_s()
                return
    raise RestError(CONSUMER_NOT_FOUND, "Consumer instance not found.")


async def create(call: Call) -> object:
    given, caller, group = await call.json(NewInstance), call.caller, call.path["group"]
    name, format_name = given.id or given.name or f"rest-consumer-{uuid.uuid4()}", (given.format or "binary").lower()
    if format_name not in FORMATS:
        raise RestError(422, f"Invalid format type; choose from {', '.join(FORMATS)}")
    if (group, name) in caller.instances:
        raise RestError(CONSUMER_EXISTS, f"the group {group} already has the consumer instance {name}")
    call.callers.check_consumer_limit(caller)
    settings = {"group.id": group, "auto.offset.reset": given.reset, "metadata.max.age.ms": given.refresh_ms}
    try:
        instance = caller.instances[group, name] = ConsumerInstance(
            caller,
            {key: str(value) for key, value in settings.items() if value is not None},
            V2Format(format_name, caller.schemas),
            auto_commits=given.auto_commits is not False,
            collect_s=(call.settings[READ_MS] if given.collect_ms is None else min(given.collect_ms, READ_WAIT_MS_MAX)) / 1_000,
            bytes_min=-1 if given.bytes_min is None else given.bytes_min,
        )
    except SettingError as error:
        raise RestError(INVALID_CONSUMER_CONFIG, f"Invalid consumer configuration: {error}") from error
    await instance.consumer.start()
    url = (call.settings[ADVERTISED] or f"{call.scope['scheme']}://{call.headers['host']}").rstrip("/")
    return {"instance_id": name, "base_uri": f"{url}/consumers/{quoted_segment(group)}/instances/{quoted_segment(name)}"}


async def delete(call: Call) -> None:
    async with _instance(call) as instance:
        del call.caller.instances[call.path["group"], call.path["name"]]
        try:
            await instance.auto_commit()
        finally:
            await instance.close()


async def subscribe(call: Call) -> None:
    given = await call.json(Subscription)
    if (given.topics is None) == (given.topic_pattern is None):
        raise RestError(422 if given.topics is None else ILLEGAL_STATE, "set either topics or topic_pattern")
    # RE2 matches in linear time, so a pattern cannot stall other callers.
    options = re2.Options()
    options.log_errors = False
    try:
        matches = None if given.topic_pattern is None else re2.compile(given.topic_pattern, options).fullmatch
    except re2.error as error:
        raise RestError(422, f"topic_pattern is not a valid RE2 pattern: {error}") from error
    async with _instance(call) as instance:
        await (instance.unsubscribe() if given.topics == [] else instance.subscribe(given.topics or [], matches))


async def subscription(call: Call) -> object:
    async with _instance(call) as instance:
        return {"topics": instance.topics or []}


async def unsubscribe(call: Call) -> None:
    async with _instance(call) as instance:
        await instance.unsubscribe()


async def _partitions(call: Call) -> list[TopicPartition]:
    return [one.key for one in (await call.json(Partitions)).partitions]


async def assign(call: Call) -> None:
    async with _instance(call) as instance:
        await instance.assign(await _partitions(call))


async def assignment(call: Call) -> object:
    async with _instance(call) as instance:
        return {"partitions": [Partition(*one) for one in sorted(instance.consumer.assignment)]}


async def commit(call: Call) -> object:
    """The request has the offsets of the last processed records. Even with `async`, the response waits for the commit."""
    call.query("async")
    given = (await call.json(Offsets)).offsets
    async with _instance(call) as instance:
        offsets = {one.key: OffsetAndMetadata(one.offset + 1, one.metadata or "") for one in given or ()}
        await instance.commit(instance.delivered_offsets() if given is None else offsets)
    return []


async def committed(call: Call) -> object:
    async with _instance(call) as instance:
        found = await instance.consumer.committed_offsets(await _partitions(call))
    return {"offsets": [Offset(*partition, one.offset, one.metadata) for partition, one in found.items()]}


async def seek(call: Call) -> None:
    given = await call.json(Positions)
    offsets = {one.key: one.offset for one in given.offsets or ()}
    if -1 in offsets.values() or given == Positions():
        raise RestError(422, "set offsets that are not negative, or timestamps")
    async with _instance(call) as instance:
        for one in given.timestamps or ():
            instance.check_assigned([one.key])
            offsets |= await instance.consumer.offsets_at(max(round(one.timestamp.timestamp() * 1_000), 0), [one.key])
        instance.seek(offsets)


async def seek_to_edge(call: Call, *, is_end: bool) -> None:
    async with _instance(call) as instance:
        instance.check_assigned(partitions := await _partitions(call))
        instance.seek(await instance.consumer.offsets_at(LATEST_TIMESTAMP if is_end else EARLIEST_TIMESTAMP, partitions or None))


async def read(call: Call) -> None:
    query, headers = call.query("timeout", "max_bytes"), call.headers
    # Over plain HTTP, browsers do not mark the request of another site's image or script, which would move the position.
    if headers.get("user-agent", "").startswith("Mozilla/") and "sec-fetch-site" not in headers and "json" not in headers.get("accept", ""):
        raise RestError(403, "a browser must name the format in the Accept header")
    await call.while_connected(_deliver(call, *(integer(query.get(name, "-1"), name) for name in ("timeout", "max_bytes"))))
    await call.write(b"]", is_last=True)


async def _deliver(call: Call, wait_ms: int, bytes_max: int) -> None:
    """Send all but the last byte. A caller that disconnects before then cannot have read the records, which stay pending."""
    async with _instance(call) as instance:
        types = (f"application/vnd.kafka.{instance.format.name}.v2+json", "application/vnd.kafka.v2+json", JSON_TYPE)
        if (media_type := MediaTypes(types).for_response(call.headers.get("accept"))) is None:
            raise RestError(FORMAT_MISMATCH, f"the requested format does not match this consumer instance; accept {types[0]}")
        wait_s, limit = instance.collect_s if wait_ms <= 0 else min(wait_ms, READ_WAIT_MS_MAX) / 1_000, call.settings[READ_BYTES]
        rendered = await instance.read(wait_s, bytes_max if 0 < bytes_max < limit else limit)
        call.media_type, body = media_type, b"[" + b",".join(text for _, text in rendered)
        await call.start(200, len(body) + 1)
        for data in (body, b""):
            await call.write(data)
            for _ in range(DISCONNECT_TURNS):
                await asyncio.sleep(0)
        instance.mark_delivered([record for record, _ in rendered])
        call.callers.records["delivered"] += len(rendered)
