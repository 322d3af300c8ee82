"""The examples in the docstrings of `odradek.client`, and what they find when they run: clients of one node that has some records.

An example is written as at a Python prompt, with `await` where the method wants it. It knows the names of its module, and `producer`,
`consumer` or `admin`. The consumer stands at the beginning of `orders`, and methods about transactions have a producer for them.
"""

from __future__ import annotations

import ast
import asyncio
import doctest
import importlib
import inspect
import io
import sys
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import ExitStack, asynccontextmanager, contextmanager, redirect_stdout
from dataclasses import dataclass
from functools import cached_property
from typing import Any, Final

from odradek.base.identifiers import TopicPartition
from odradek.client import blocking
from odradek.client.admin.access import Acls, ClientQuotas, DelegationTokens, ScramUsers
from odradek.client.admin.admin import Admin
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.other_groups import ShareGroups, StreamsGroups
from odradek.client.admin.resources import ClusterFeatures, ClusterSettings, LogDirectories
from odradek.client.admin.standby import Standby
from odradek.client.consumer.consumer import Consumer
from odradek.client.producer.producer import Producer
from odradek.client.share.consumer import ShareConsumer

ADDRESS: Final = "127.0.0.1:9092"
ORDERS: Final = TopicPartition("orders", 0)
CONSTRUCTED: Final = (Producer, Consumer, Admin, ShareConsumer, blocking.Producer, blocking.Consumer, blocking.ShareConsumer)
ACCESS: Final = (Acls, ScramUsers, DelegationTokens, ClientQuotas)
PARTS: Final = (*ACCESS, ClusterSettings, ClusterFeatures, LogDirectories, ShareGroups, StreamsGroups, Standby)
READING: Final = {"group.id": "readers", "auto.offset.reset": "earliest", "enable.auto.commit": "false"}

# What one node of ours cannot show: these are only read.
NOT_RUN: Final = {
    "AdminClient.add_voter": "it needs a second controller",
    "AdminClient.remove_voter": "it needs a second controller",
    "AdminClient.unregister_controller": "it needs a second controller",
    "AdminClient.unregister_broker": "it needs a second broker",
    **dict.fromkeys((f"DelegationTokens.{name}" for name in ("create", "list", "renew", "expire")), "tokens need a login"),
    **dict.fromkeys(("Standby.cancel_promotion", "Standby.follow"), "it needs a second cluster"),
    "StreamsGroups.describe": "nodes have no groups of Kafka Streams",
}


@dataclass(frozen=True, slots=True)
class Documented:
    """A public class, method or property."""

    name: str
    face: type
    text: str

    @property
    def examples(self) -> list[doctest.Example]:
        return doctest.DocTestParser().get_examples(self.text)

    @property
    def why_not_run(self) -> str | None:
        return NOT_RUN.get(".".join(self.name.split(".")[-2:]))

    @property
    def is_blocking(self) -> bool:
        return self.face.__module__.startswith(blocking.__name__)


def documented() -> Iterator[Documented]:
    """All that users of the client call."""
    for face in (*CONSTRUCTED, AdminClient, *PARTS):
        where = face.__module__.removeprefix("odradek.client.")
        if face in CONSTRUCTED:
            yield Documented(f"{where}.{face.__name__}", face, inspect.getdoc(face) or "")
        for name, part in _own_parts(face).items():
            # The parts of an administrator have methods with examples of their own.
            if not name.startswith("_") and not isinstance(part, cached_property):
                yield Documented(f"{where}.{face.__name__}.{name}", face, inspect.getdoc(part) or "")


def _own_parts(face: type) -> dict[str, object]:
    """What a class has of ours, also from the classes that it consists of."""
    if face is Admin:
        return dict(vars(face))
    return {name: part for one in reversed(face.__mro__) if one is not object for name, part in vars(one).items()}


def check_syntax(one: Documented) -> None:
    """Raises SyntaxError."""
    for example in one.examples:
        _step(example, ADDRESS)


def run_examples(one: Documented, bootstrap: str) -> list[tuple[str, str, str]]:
    """What each step should print, and what it does print, where that is different."""
    return _run_blocking(one, bootstrap) if one.is_blocking else asyncio.run(_run_awaiting(one, bootstrap))


async def _run_awaiting(one: Documented, bootstrap: str) -> list[tuple[str, str, str]]:
    different: list[tuple[str, str, str]] = []
    async with _clients(one, bootstrap) as names:
        for example in one.examples:
            with _printed() as output:
                running = _step(example, bootstrap)(names)
                if running is not None:
                    await running
            _compare(example, output.getvalue(), different)
    return different


def _run_blocking(one: Documented, bootstrap: str) -> list[tuple[str, str, str]]:
    different: list[tuple[str, str, str]] = []
    names = vars(importlib.import_module(one.face.__module__)) | {"TopicPartition": TopicPartition}
    with ExitStack() as open_clients:
        if one.face is blocking.Producer:
            settings = {"transactional.id": "till"} if "transaction" in one.name else {}
            names["producer"] = open_clients.enter_context(blocking.Producer(bootstrap, settings))
        elif one.face is blocking.ShareConsumer:
            names["consumer"] = open_clients.enter_context(blocking.ShareConsumer(bootstrap, asyncio.run(_share_settings(one, bootstrap))))
            names["consumer"].subscribe("orders")
        else:
            consumer = names["consumer"] = open_clients.enter_context(blocking.Consumer(bootstrap, READING))
            consumer.assign([ORDERS])
            consumer.seek_to_beginning()
        for example in one.examples:
            with _printed() as output:
                _step(example, bootstrap)(names)
            _compare(example, output.getvalue(), different)
    return different


@asynccontextmanager
async def _clients(one: Documented, bootstrap: str) -> AsyncIterator[dict[str, Any]]:
    names: dict[str, Any] = {}
    for part in (part for part in one.face.__mro__ if part.__module__.startswith("odradek.")):
        names |= vars(importlib.import_module(part.__module__))
    if one.face is Producer:
        settings = {"transactional.id": "till"} if "transaction" in one.name else {}
        async with Producer(bootstrap, settings) as producer:
            yield names | {"producer": producer}
    elif one.face is Consumer:
        async with Consumer(bootstrap, READING) as consumer:
            await consumer.assign([ORDERS])
            await consumer.seek_to_beginning()
            yield names | {"consumer": consumer}
    elif one.face is ShareConsumer:
        async with ShareConsumer(bootstrap, await _share_settings(one, bootstrap)) as share_consumer:
            await share_consumer.subscribe("orders")
            yield names | {"consumer": share_consumer}
    else:
        async with Admin(bootstrap) as admin:
            yield names | {"admin": admin}


async def _share_settings(one: Documented, bootstrap: str) -> dict[str, object]:
    """Create a share group for this example that starts at the beginning of `orders`."""
    async with Admin(bootstrap) as admin:
        await admin.share_groups.set_starts(one.name, {ORDERS: 0})
    return {"group.id": one.name}


def _step(example: doctest.Example, bootstrap: str) -> Callable[[dict[str, Any]], Any]:
    """The code of an example, which gives a coroutine where it awaits something."""
    source = example.source.replace(ADDRESS, bootstrap)
    code = compile(source, "example", "single", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT, dont_inherit=True)
    return lambda names: eval(code, names)


@contextmanager
def _printed() -> Iterator[io.StringIO]:
    """As at a prompt: the value of an expression is printed, unless it is None."""
    shown = sys.displayhook
    sys.displayhook = sys.__displayhook__
    try:
        with redirect_stdout(io.StringIO()) as output:
            yield output
    finally:
        sys.displayhook = shown


def _compare(example: doctest.Example, printed: str, different: list[tuple[str, str, str]]) -> None:
    if printed != example.want:
        different.append((example.source, example.want, printed))
