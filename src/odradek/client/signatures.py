"""Reads the signatures of the functions that an application passes to a client."""

from __future__ import annotations

import inspect
from annotationlib import Format
from collections.abc import Callable, Sequence
from inspect import Parameter
from typing import Any


def signature_of(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature | None:
    """The signature, or None for one of the many C functions that have none. An annotation may name an undefined type."""
    try:
        return inspect.signature(function, follow_wrapped=follow_wrapped, annotation_format=Format.FORWARDREF)
    except TypeError, ValueError:
        return None


def parameters_of(function: Callable[..., Any]) -> list[Parameter] | None:
    """The function's own parameters. A decorator's wrapper that takes `*args` has those of the function that it wraps."""
    signature = signature_of(function, follow_wrapped=False)
    if signature is None or any(parameter.kind is Parameter.VAR_POSITIONAL for parameter in signature.parameters.values()):
        signature = signature_of(function)
    return None if signature is None else list(signature.parameters.values())


def fits(parameters: Sequence[Parameter], count: int) -> bool:
    """Whether a call with `count` positional arguments is valid for these parameters."""
    try:
        inspect.Signature(parameters).bind(*range(count))
    except TypeError:
        return False
    return True


def accepts(function: Callable[..., Any], count: int) -> bool:
    """Whether the function itself, rather than one that it wraps, may accept `count` positional arguments."""
    signature = signature_of(function, follow_wrapped=False)
    return signature is None or fits(list(signature.parameters.values()), count)


def is_from(given: object, package: str) -> bool:
    """Whether the class of `given`, or a base class, is defined in `package`."""
    return any(f"{base.__module__}.".startswith(f"{package}.") for base in type(given).__mro__)
