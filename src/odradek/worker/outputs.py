"""The records that handlers send. They are written after their handler has returned, and before its input counts as finished."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextvars import ContextVar
from typing import Any, Final, NamedTuple, final

from odradek.base.errors import Misuse
from odradek.client.errors import BrokerError, BufferFull
from odradek.client.grants import DenialWithAdvice, grant_advice, is_denial
from odradek.client.producer.core.record_parts import Headers, as_bytes, headers_of
from odradek.client.producer.delivery import Delivery
from odradek.client.producer.producer import Producer
from odradek.client.serialization import PairSerializer
from odradek.records.record import Header


class Output(NamedTuple):
    topic: str
    key: bytes | None
    value: bytes | None
    partition: int | None
    headers: list[Header]
    timestamp_ms: int | None


@final
class CallOutputs:
    """What one call of the handler has sent."""

    __slots__ = ("is_open", "records", "serialize")

    def __init__(self, serialize: PairSerializer) -> None:
        self.serialize = serialize
        self.records: list[Output] = []
        self.is_open = True


CALL_OUTPUTS: Final[ContextVar[CallOutputs | None]] = ContextVar("odradek_call_outputs", default=None)


def send(
    topic: str,
    value: Any = None,
    *,
    key: Any = None,
    partition: int | None = None,
    headers: Headers | None = None,
    timestamp_ms: int | None = None,
) -> None:
    """Send a record from a worker's handler, in the worker's output formats. A coroutine calls this without `await`.

    The record is written when the handler returns, so a call that raises sends nothing. The input is committed only after the brokers have
    acknowledged the record. If they reject it, the call fails.

    Raises:
        Misuse: no handler is running in this context, or the record cannot be encoded.
    """
    outputs = CALL_OUTPUTS.get()
    if outputs is None or not outputs.is_open:
        raise Misuse("send works only while a worker's handler runs, in its thread or its tasks; use a Producer elsewhere")
    record_headers = list(headers_of(headers)) if headers else []
    key_data, value_data = outputs.serialize(topic, key, value, record_headers)
    outputs.records.append(Output(topic, as_bytes(key_data), as_bytes(value_data), partition, record_headers, timestamp_ms))


@final
class OutputWriter:
    """The producer starts with the first output, so a worker without outputs needs no permission to write."""

    def __init__(self, producer: Producer, settings: Mapping[str, object]) -> None:
        """`settings` are those of the producer."""
        self._producer = producer
        self._settings = settings
        self._is_started = False
        self._starting = asyncio.Lock()

    async def write(self, outputs: Sequence[Output]) -> None:
        """Return when all records are acknowledged. Raises ClientError or Misuse."""
        try:
            await self._write(outputs)
        except BrokerError as error:
            if not is_denial(error):
                raise
            topics = sorted({output.topic for output in outputs})
            advice = grant_advice(self._settings, [("--write", topic) for topic in topics])
            raise DenialWithAdvice(error.code, f"not authorized to write the handler's output; {advice}") from error

    async def _write(self, outputs: Sequence[Output]) -> None:
        async with self._starting:
            if not self._is_started:
                await self._producer.start()
                self._is_started = True
        deliveries = [await self._send(output) for output in outputs]
        for delivery in deliveries:
            await delivery

    async def _send(self, output: Output) -> Delivery:
        topic, key, value, partition, headers, timestamp_ms = output
        while True:
            try:
                return self._producer.send(topic, value, key=key, partition=partition, headers=headers, timestamp_ms=timestamp_ms)
            except BufferFull:
                await self._producer.wait_for_buffer_space()

    async def close(self) -> None:
        """The inputs of records that are still pending were not committed, so this does not wait for them."""
        if self._is_started:
            await self._producer.close(timeout_s=0)
