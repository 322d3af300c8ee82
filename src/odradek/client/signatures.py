"""Reads the signatures of the functions that an application passes to a client."""

from __future__ import annotations

import inspect
from annotationlib import Format
from collections.abc import Callable
from typing import Any


def signature_of(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature | None:
    """The signature, or None for one of the many C functions that have none. An annotation may name an undefined type."""
    try:
        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)
    except TypeError, ValueError:
        return None
