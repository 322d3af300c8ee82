"""What can go wrong between a client and its cluster, as exceptions: unreachable brokers, refused requests, timeouts.

Error codes turn into exceptions here and nowhere else. `Refused` is also used as a value: one request is about many groups or partitions,
and each of them has its own result.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import final

from odradek.base.error_codes import error_entry
from odradek.base.errors import OdradekError
from odradek.client.connection.core.address import Address


class ClientError(OdradekError):
    """A request of a client has failed for good."""


@final
class NoBrokerReached(ClientError):
    """None of the addresses that a client was given could be reached; `reason_by_address` says why, one by one."""

    def __init__(self, reason_by_address: Mapping[Address, str]) -> None:
        super().__init__(", ".join(f"{address} ({reason})" for address, reason in reason_by_address.items()))
        self.reason_by_address = dict(reason_by_address)


class ConnectionLost(ClientError):
    """A connection could not be made, or ended, before the response came. The request may or may not have been carried out."""


@final
class RequestTimedOut(ConnectionLost):
    """A broker took too long for one response. The connection was closed, because later responses on it would be late too."""


@final
class DeadlinePassed(ClientError):
    """An operation was tried until its time was over."""


@final
class UnknownBroker(ClientError):
    """A broker was named that the cluster does not have, or that is down."""

    def __init__(self, node_id: int, known: Iterable[int]) -> None:
        super().__init__(f"there is no broker {node_id}; up are {', '.join(map(str, sorted(known)))}")
        self.node_id = node_id


@final
class UnsupportedByBroker(ClientError):
    """The broker has no version of an API that could carry the request (`UnsupportedVersionException`)."""


class Refused(ClientError):
    """The response has an error code. `message` is the broker's own, or what the table of codes says."""

    def __init__(self, code: int, message: str | None = None) -> None:
        entry = error_entry(code)
        self.code = code
        self.name = entry.name
        self.message = message or entry.sentence
        super().__init__(f"{self.message} [{self.name} {code}]")
