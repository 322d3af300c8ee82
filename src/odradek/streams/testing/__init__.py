"""Runs a topology in tests, without a broker."""

from odradek.streams.testing.driver import TestDriver

__all__ = ["TestDriver"]
