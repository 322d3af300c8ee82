"""The error for invalid record data. Its message names the field and the value."""

from __future__ import annotations

from odradek.base.errors import OdradekError


class DataError(OdradekError):
    """A record does not fit its schema, a converter cannot read or write it, or a transformation cannot change it."""
