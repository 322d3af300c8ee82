"""A streams application."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from odradek.streams.dsl.builder import StreamsBuilder
from odradek.streams.testing.driver import TestDriver


class Streams(StreamsBuilder):
    """A stream processing application: a topology and the settings to run it with."""

    def test(self, settings: Mapping[str, Any] | None = None, *, start_time: int = 0) -> TestDriver:
        """Return a driver that runs the topology without a broker, in virtual time. `settings` override the application's."""
        return TestDriver(self.topology(), {**self.settings, **(settings or {})}, start_time=start_time)
