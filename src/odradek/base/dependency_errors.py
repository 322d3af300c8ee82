"""The error that distinguishes a failed dependency from a bad record."""

from __future__ import annotations

from odradek.base.errors import OdradekError


class DependencyUnavailable(OdradekError):
    """A service that is needed to process a record, such as the schema registry, is unreachable, misconfigured or denies access.

    The record is not at fault, and the same call can succeed later. Wait or fail, but never skip the record or send it to a dead letter
    queue.
    """


def dependency_failure(error: BaseException | None) -> DependencyUnavailable | None:
    """Return the failed dependency that caused `error`, even if a serializer, converter or transformation has wrapped it."""
    seen: set[int] = set()
    while error is not None and id(error) not in seen:
        if isinstance(error, DependencyUnavailable):
            return error
        seen.add(id(error))
        error = error.__cause__ or error.__context__
    return None


class WouldWait(Exception):
    """A deserializer needs to make a blocking request. The consumer calls it again in a thread, so that heartbeats continue."""
