"""Decides which stores can be queried."""

from __future__ import annotations

from typing import Final

from odradek.streams.stores.expiring import ExpiringSpec
from odradek.streams.stores.indexed import IndexedSpec
from odradek.streams.stores.key_value import KeyValueSpec
from odradek.streams.stores.session import SessionSpec
from odradek.streams.stores.store import StoreSpec
from odradek.streams.stores.versioned import VersionedSpec
from odradek.streams.stores.window import WindowSpec

_QUERYABLE: Final = (KeyValueSpec, ExpiringSpec, IndexedSpec, WindowSpec, SessionSpec, VersionedSpec)


def can_be_queried(spec: StoreSpec) -> bool:
    """True for the stores that the application has named, without the internal ones of joins and suppression."""
    return spec.is_queryable and type(spec) in _QUERYABLE
