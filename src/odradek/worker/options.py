"""The keywords that the overloads of `Worker` have in common, for type checkers. `Worker` has their defaults."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import Any, Required, TypedDict

from odradek.client.connection.connector import TokenSource
from odradek.client.formats.resolution import AnySerializer, KeyType, ValueType
from odradek.client.processing.core.options import Order
from odradek.client.processing.core.retry import Retry


class WorkerOptions(TypedDict, total=False):
    """The keywords of `Worker` that do not affect the type of its handler."""

    group_id: Required[str]
    bootstrap: str | Sequence[str] | None
    settings: Mapping[str, object] | None
    output_key: KeyType[Any] | None
    output_value: ValueType[Any] | None
    key_serializer: AnySerializer | None
    value_serializer: AnySerializer | None
    producer_settings: Mapping[str, object] | None
    concurrency: int
    order: Order
    retry: Retry | None
    timeout_s: float | None
    dead_letter: str | None
    rate: float | None
    batch_wait_s: float
    pause_on_outage: bool
    outage_limit_s: float | None
    stop_timeout_s: float
    buffer_records: int
    buffer_bytes: int
    lifespan: Callable[[], AbstractAsyncContextManager[object]] | None
    token: TokenSource | None
