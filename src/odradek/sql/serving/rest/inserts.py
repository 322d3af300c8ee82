"""/inserts-stream: one JSON object per line in, one acknowledgement per row out."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from typing import Any

import msgspec

from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.streaming.insert_values import InsertRecord, row_encoder, writable_source
from odradek.sql.errors import SqlError, nearest
from odradek.sql.json_values import decode, encode, value_from_json
from odradek.sql.language.catalog.model import ROWTIME, Source
from odradek.sql.language.syntax.statements import InsertValues
from odradek.sql.runtime.server.cluster import as_sql_errors
from odradek.sql.runtime.server.settings import normalized
from odradek.sql.serving.rest.exchange import DELIMITED, JSON, Exchange, decoded
from odradek.sql.serving.rest.http_errors import HTTP2_ONLY, error_json, refusal
from odradek.sql.serving.sessions.engine import Engine
from odradek.web.limits import BODY_BYTES_MAX
from odradek.web.refusal import HttpRefusal


class _Arguments(msgspec.Struct):
    target: str
    properties: dict[str, Any] = {}


async def insert_stream(engine: Engine, exchange: Exchange) -> None:
    """The next part of the request is read only after the previous rows are acknowledged. The first invalid row ends the stream."""
    if exchange.scope["http_version"] != "2":
        raise refusal(HTTP2_ONLY, "This endpoint is only available when using HTTP2")
    media_type, parts = exchange.accepted(DELIMITED, JSON), _lines(exchange)
    first, *lines = await anext(parts, [b""])
    arguments = decoded(first, _Arguments)
    target = arguments.target
    name = target[1:-1] if len(target) > 1 and target[0] == target[-1] and target[0] in '`"' else target.upper()
    session = engine.session(exchange.caller, is_for_ksqldb=True)
    session.properties = normalized(arguments.properties)
    session.check_insert(name)
    try:
        source = writable_source(name, session.catalog)
    except SqlError as error:
        session.permissions.note_hidden(InsertValues(name, (), ()), error)
        raise
    to_record = await asyncio.to_thread(_encoder, source, session.permissions.environment(engine.services.overridden_for_ksqldb(())))
    await exchange.start(media_type)
    count = 0

    async def acknowledge(acks: list[dict[str, Any]]) -> None:
        nonlocal count
        texts = [encode({"status": ack.pop("status"), "seq": count + index, **ack}) for index, ack in enumerate(acks)]
        data = b"".join(text + b"\n" for text in texts) if media_type == DELIMITED else b"".join(b"," + text for text in texts)
        await exchange.write(data if media_type == DELIMITED or count or not data else b"[" + data[1:])
        count += len(acks)

    try:
        while True:
            records, invalid = await asyncio.to_thread(_encoded, to_record, lines)
            acks = []
            try:
                with as_sql_errors():
                    async with asyncio.timeout(engine.services.cluster.timeout_s):
                        for delivery in [await session.send(record) for record in records]:
                            await delivery
                            acks.append({"status": "ok"})
            finally:
                await acknowledge(acks)
            if invalid is not None:
                raise invalid
            if not (lines := await anext(parts, [])):
                break
    except (SqlError, HttpRefusal) as error:
        details = error_json(error)
        await acknowledge([{"status": "error", "error_code": details["error_code"], "message": details["message"]}])
    await exchange.write(b"" if media_type == DELIMITED else b"]" if count else b"[]", is_last=True)


async def _lines(exchange: Exchange) -> AsyncIterator[list[bytes]]:
    pending = bytearray()
    async for chunk in exchange.chunks():
        pending += chunk
        if b"\n" in chunk:
            complete, _, pending = pending.rpartition(b"\n")
            if lines := [bytes(line) for line in complete.split(b"\n") if line.strip()]:
                yield lines
        if len(pending) > BODY_BYTES_MAX:
            raise HttpRefusal(413, f"a row can have at most {BODY_BYTES_MAX} bytes")
    if pending.strip():
        yield [bytes(pending)]


def _encoded(to_record: Callable[[bytes], InsertRecord], lines: list[bytes]) -> tuple[list[InsertRecord], SqlError | None]:
    records = []
    for line in lines:
        try:
            records.append(to_record(line))
        except SqlError as error:
            return records, error
    return records, None


def _encoder(source: Source, environment: Environment) -> Callable[[bytes], InsertRecord]:
    encode_row = row_encoder(source, environment)
    columns = {one.name: (one.type, value_from_json(one.type)) for one in (*source.schema.keys, *source.schema.values, ROWTIME)}

    def to_record(line: bytes) -> InsertRecord:
        try:
            given = decode(line).items()
        except msgspec.DecodeError, AttributeError, RecursionError, UnicodeError:
            raise SqlError("Invalid JSON in inserts stream") from None
        row = {}
        for key, value in given:
            name = key if key in columns else key[1:-1] if key[:1] in ("`", '"') else key.upper()
            if name not in columns:
                raise SqlError(f"Column name `{name}` does not exist.", hint=nearest(name, columns))
            sql_type, convert = columns[name]
            try:
                row[name] = convert(value)
            except ValueError, TypeError, ArithmeticError:
                raise SqlError(f"Can't coerce a field of type {type(value).__name__} ({value}) into type {sql_type}") from None
        if missing := [one.name for one in source.schema.keys if one.name not in row]:
            raise SqlError(f"Key field must be specified: {missing[0]}")
        return encode_row(row)

    return to_record
