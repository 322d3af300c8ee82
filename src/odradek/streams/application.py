"""A streams application."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any, Self

from odradek.base.errors import SettingError
from odradek.base.install_hint import import_hint
from odradek.services.programs import check_intercepted
from odradek.streams.dsl.builder import StreamsBuilder
from odradek.streams.dsl.materialized import AnySerde
from odradek.streams.testing.driver import TestDriver

if TYPE_CHECKING:
    from odradek.client import Connector, TokenSource
    from odradek.streams.runtime.instance import Instance


class Streams(StreamsBuilder):
    """A stream processing application: a topology and the settings to run it with.

    Its results, state and offsets commit in one transaction, so no record counts twice.
    """

    @classmethod
    def exactly_once(
        cls, application_id: str, settings: Mapping[str, Any] | None = None, *, default_key: AnySerde = None, default_value: AnySerde = None
    ) -> Self:
        """Like the constructor, but raises SettingError if `settings` select another guarantee."""
        combined = {"processing.guarantee": "exactly_once_v2", **(settings or {})}
        guarantee = combined["processing.guarantee"]
        if guarantee != "exactly_once_v2":
            raise SettingError(f"Streams.exactly_once cannot have processing.guarantee={guarantee}; remove it, or call Streams(...)")
        return cls(application_id, combined, default_key=default_key, default_value=default_value)

    def test(self, settings: Mapping[str, Any] | None = None, *, start_time: int = 0, partitions: int | None = None) -> TestDriver:
        """Return a driver that runs the topology without a broker, in virtual time. `settings` override the application's.

        With `partitions`, each input topic has that many, and each partition has its own tasks and stores, as in production.
        """
        return TestDriver(self.topology(), {**self.settings, **(settings or {})}, start_time=start_time, partitions=partitions)

    def run(self) -> None:
        """Process records until SIGINT or SIGTERM, and then commit and return. Raises the error of a worker that fails.

        With `num.stream.threads` above 1, each worker is a forked process, so call this before the program starts any thread.
        """
        check_intercepted(self)
        with import_hint("a Streams application", "streams"):
            from odradek.streams.runtime.launcher import run

        run(self.start())

    def start(self, *, connector: Connector | None = None, token: TokenSource | None = None) -> Instance:
        """For asyncio programs: `async with app.start() as instance` runs the application during the block.

        `connector` and `token` are those of the clients. Raises SettingError.
        """
        check_intercepted(self)
        with import_hint("a Streams application", "streams"):
            from odradek.storage.files.descriptors import raise_descriptor_limit
            from odradek.streams.runtime.clients import Environment
            from odradek.streams.runtime.instance import Instance
            from odradek.streams.settings import StreamsSettings

        settings = StreamsSettings(self.application_id, self.settings)
        raise_descriptor_limit()
        instance = Instance(self.topology(), settings, Environment(connector=connector, token=token, compares_program=True))
        if settings.query_listener is not None:
            from odradek.streams.query.server import serving_queries

            instance.services.append(serving_queries)
        return instance
