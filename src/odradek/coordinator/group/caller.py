"""The client that sent a request to the group coordinator."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field


def is_for_all(topic: str) -> bool:
    """Allow every topic. This is the default when no authorizer is configured."""
    return True


# Not frozen, which would make its creation three times as expensive for every heartbeat.
@dataclass(slots=True)
class Caller:
    """The client that sent a request. `client_host` has the format used in records: a slash and the address.

    `may_describe` returns whether the client is authorized to describe a topic.
    """

    api_version: int
    client_id: str
    client_host: str
    may_describe: Callable[[str], bool] = field(default=is_for_all, compare=False, repr=False)
