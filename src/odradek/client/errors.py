"""The errors that clients raise: unreachable brokers, error responses and timeouts.

Kafka's error codes become exceptions only here. `BrokerError` is also used as a value, because one request can cover many groups or
partitions and each of them has its own result.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import final

from odradek.base.error_codes import ErrorCode, error_entry
from odradek.base.errors import OdradekError
from odradek.client.connection.core.address import Address


class ClientError(OdradekError):
    """An operation failed, and the client has stopped retrying it.

    `retriable` is true if the cause is temporary, so that the same call may succeed later. In the error of a delivery,
    `may_be_written` is true if the record was sent and the log may have it.
    """

    retriable: bool = False
    may_be_written: bool = False


@final
class NoBrokersAvailable(ClientError):
    """None of the client's addresses could be reached. `reason_by_address` has the reason for each."""

    retriable = True

    def __init__(
        self, reason_by_address: Mapping[Address, str], *, was_disconnected: bool = False, authentication_failed: bool = False
    ) -> None:
        super().__init__(", ".join(f"{address} ({reason})" for address, reason in reason_by_address.items()))
        self.reason_by_address = dict(reason_by_address)
        # Whether a peer has accepted the connection and then closed it, as a listener with another security protocol does.
        self.was_disconnected = was_disconnected
        # Whether a broker has responded, but the credentials or a certificate were rejected.
        self.authentication_failed = authentication_failed


class AuthenticationFailed(ClientError):
    """The broker rejected the client's credentials, or the client could not verify the broker."""


class CredentialsRejected(AuthenticationFailed):
    """The broker has responded, and does not accept the client's SASL mechanism or credentials."""


@final
class MechanismNotSupported(CredentialsRejected):
    """The listener does not offer the client's SASL mechanism, so the credentials were not checked."""


class ConnectionLost(ClientError):
    """A connection failed or closed before the response arrived. The broker may or may not have executed the request."""

    retriable = True
    # Set if the broker has closed or reset the connection.
    is_by_peer = False


@final
class RequestTimedOut(ConnectionLost):
    """One response took too long. The client closed the connection, because later responses on it would be late too."""


@final
class OperationTimedOut(ClientError, TimeoutError):
    """An operation was retried until its timeout expired. Like every `TimeoutError`, this is also an `OSError`."""

    retriable = True


@final
class UnknownBroker(ClientError):
    """The requested broker does not exist or is down."""

    def __init__(self, node_id: int, known: Iterable[int]) -> None:
        super().__init__(f"broker {node_id} is not available; live brokers: {', '.join(map(str, sorted(known)))}")
        self.node_id = node_id


@final
class UnsupportedByBroker(ClientError):
    """The broker supports no API version that can express the request (`UnsupportedVersionException`)."""


class BrokerError(ClientError):
    """The response has an error code. `message` is the broker's message, or the standard text for the code."""

    def __init__(self, code: int, message: str | None = None) -> None:
        entry = error_entry(code)
        self.code = code
        self.name = entry.name
        self.message = message or entry.sentence
        self.retriable = entry.retriable
        super().__init__(f"{self.message} [{self.name} {code}]")


@final
class OffsetsOfDeletedTopic(BrokerError):
    """A commit named a topic id that no longer exists. Another topic may have the name."""

    def __init__(self, topic: str) -> None:
        super().__init__(ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, f"the topic {topic} that these offsets belong to was deleted")


@final
class BufferFull(ClientError):
    """The record does not fit into `buffer.memory` and was not accepted. Await `Producer.wait_for_buffer_space`, then send it again."""

    retriable = True


@final
class DeliveryFailed(ClientError):
    """Records were not delivered, and the program has not retrieved their errors. `count` is their number.

    `error` is the error of the first one, and `topic` is its topic if it is known.
    """

    def __init__(self, count: int, topic: str | None, error: ClientError, *, other_count: int = 0) -> None:
        destination = "in total" if topic is None else f"for topic {topic}"
        message = f"records were not delivered: {count - other_count} {destination}: {error}"
        if other_count:
            message += f"; and {other_count} with another topic or error"
        super().__init__(message)
        self.count = count
        self.topic = topic
        self.error = error
        self.may_be_written = error.may_be_written
        self.__cause__ = error


@final
class Fenced(ClientError):
    """Another producer started with the same `transactional.id`, or the cluster was restored. This producer can only be closed."""

    # The fenced producer's transactional id, producer id and epoch.
    producer: tuple[str, int, int] | None = None


@final
class TransactionAborted(ClientError):
    """The transaction was aborted, or has to be. Its work can be repeated in a new transaction."""

    retriable = True
