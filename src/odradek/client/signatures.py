"""Reads the signatures of the functions that an application passes to a client."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any


def signature_of(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature | None:
    """The signature, or None for one of the many C functions that have none."""
    call = getattr(function, "__call__", None)  # noqa: B004
    is_wrapper = hasattr(function, "__wrapped__")
    if not isinstance(function, type) and not is_wrapper and (inspect.ismethod(call) or inspect.isfunction(call)):
        # Python before 3.11.9 omits a parameter if `__call__` is a class method or a static method.
        function = call
    try:
        return inspect.signature(function, follow_wrapped=follow_wrapped)
    except TypeError, ValueError:
        return None
