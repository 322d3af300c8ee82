"""Interactive queries: reading the state stores of a running application, from Python or over HTTP."""

from odradek.streams.query.local_store import LocalStore
from odradek.streams.query.model import InvalidQuery, QueryError, StoreUnavailable, UnknownStore

__all__ = ["InvalidQuery", "LocalStore", "QueryError", "StoreUnavailable", "UnknownStore"]
