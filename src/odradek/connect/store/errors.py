"""Errors of the worker's state store."""

from __future__ import annotations

from typing import final

from odradek.base.errors import OdradekError


@final
class StoreFailed(OdradekError):
    """The internal topics cannot be read or written now. A failed write may still have been applied; read to find out."""
