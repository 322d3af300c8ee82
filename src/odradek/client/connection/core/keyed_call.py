"""Tracks one operation on many keys, each served by some broker (the decision logic of `AdminApiDriver.java`).

A key is a group, a transactional id, a partition or a broker. A `Lookup` finds a key's broker. A `Call` builds the requests and reads the
responses. `Progress` tracks each key's state: not yet located, assigned to a broker, done or failed. A key that a response leaves
unresolved is retried at the same broker (for example, while a coordinator is loading) or, if it has `moved`, after another lookup.

This module does no I/O and never waits. `client.connection.requester` does both.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import field
from enum import Enum
from itertools import islice
from typing import Final, Generic, Protocol, TypeVar, final

from odradek.base.error_codes import ErrorCode
from odradek.base.quick_dataclass import dataclass
from odradek.client.connection.core.cluster import Broker
from odradek.client.errors import BrokerError, ClientError
from odradek.protocol.message import Message

K = TypeVar("K")
V = TypeVar("V")
Item = TypeVar("Item")

# Limits the size of requests and responses, so that one client cannot occupy a broker for long.
KEYS_PER_REQUEST_MAX: Final = 500


@dataclass(frozen=True, slots=True)
class Ask(Generic[K]):
    """One request and the keys that it covers. The version bounds are inclusive.

    `instead` builds equivalent requests for a broker that is too old for this one. Without it, the keys fail on such a broker.
    """

    request: Message
    response_type: type[Message]
    keys: Sequence[K]
    version_min: int = 0
    version_max: int | None = None
    instead: Callable[[], Iterable[Ask[K]]] | None = None


@dataclass(slots=True)
class Findings(Generic[K]):
    """The result of a lookup: the broker of each located key, and the keys that failed permanently. Other keys are looked up again."""

    node_by_key: dict[K, int] = field(default_factory=dict)
    refused: dict[K, ClientError] = field(default_factory=dict)
    brokers: list[Broker] = field(default_factory=list)
    # The error code of each key that must be looked up again.
    pending: dict[K, int] = field(default_factory=dict)


@dataclass(slots=True)
class ApiResult(Generic[K, V]):
    """The result of one request (`AdminApiHandler.ApiResult`). Keys that are not done, refused or moved are retried at the same broker."""

    done: dict[K, V] = field(default_factory=dict)
    refused: dict[K, ClientError] = field(default_factory=dict)
    # Keys that need a new lookup.
    moved: set[K] = field(default_factory=set)
    # The error code of each key that will be retried.
    pending: dict[K, int] = field(default_factory=dict)
    # The remaining keys need a different request, which is sent without backoff.
    is_next_at_once: bool = False

    def add_error(self, key: K, code: int, message: str | None, rule: RetryRule) -> None:
        """Record a key's error code, which must not be NONE."""
        match rule.of(code):
            case RetryDecision.AGAIN:
                self.pending[key] = code
            case RetryDecision.ELSEWHERE:
                self.pending[key] = code
                self.moved.add(key)
            case RetryDecision.REFUSED:
                self.refused[key] = BrokerError(code, message)

    def add_outcome(self: ApiResult[K, None], key: K, code: int, message: str | None, rule: RetryRule) -> None:
        """Record a key's error code, for a response that has no other result."""
        if code == ErrorCode.NONE:
            self.done[key] = None
        else:
            self.add_error(key, code, message, rule)


class RetryDecision(Enum):
    """How to handle a key after an error."""

    AGAIN = "again"
    ELSEWHERE = "elsewhere"
    REFUSED = "refused"


@final
@dataclass(frozen=True, slots=True)
class RetryRule:
    """The error codes to retry at the same broker (`again`), and those that need a new lookup (`elsewhere`, which takes precedence)."""

    again: frozenset[int] = frozenset()
    elsewhere: frozenset[int] = frozenset()

    def of(self, code: int) -> RetryDecision:
        if code in self.elsewhere:
            return RetryDecision.ELSEWHERE
        return RetryDecision.AGAIN if code in self.again else RetryDecision.REFUSED

    def also_again(self, *codes: ErrorCode) -> RetryRule:
        return RetryRule(self.again | set(codes), self.elsewhere)


# Errors common to all coordinators (`DescribeConsumerGroupsHandler.handleError` and similar handlers).
AT_COORDINATOR: Final = RetryRule(
    again=frozenset({ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}),
    elsewhere=frozenset({ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.NOT_COORDINATOR}),
)


class Lookup(Protocol[K]):
    """Finds the broker that serves a key."""

    def asks(self, keys: Collection[K]) -> Iterable[Ask[K]]:
        """Return the lookup requests, which any broker can answer. None are needed if `fixed` locates every key."""
        ...

    def read(self, ask: Ask[K], response: Message) -> Findings[K]: ...

    def fixed(self, key: K) -> int | None:
        """Return the key's broker if it is known without a lookup."""
        ...


class Call(Protocol[K, V]):
    """Builds the requests for a set of keys and interprets the responses."""

    @property
    def lookup(self) -> Lookup[K]: ...

    def asks(self, keys: Collection[K]) -> Iterable[Ask[K]]:
        """Return the requests for keys that share a broker."""
        ...

    def read(self, node_id: int, ask: Ask[K], response: Message) -> ApiResult[K, V]: ...


@final
@dataclass(slots=True)
class Outcomes(Generic[K, V]):
    """The outcome for each key."""

    done: dict[K, V] = field(default_factory=dict)
    refused: dict[K, ClientError] = field(default_factory=dict)

    def single(self) -> V:
        """Return the result of the only key.

        Raises:
            ClientError: the key failed.
        """
        for error in self.refused.values():
            raise error
        (found,) = self.done.values()
        return found

    def all(self) -> dict[K, V]:
        """Return the results of all keys.

        Raises:
            ClientError: the error of the first key that failed.
        """
        for error in self.refused.values():
            raise error
        return self.done


@final
class Progress(Generic[K, V]):
    """The state of each key of one call."""

    def __init__(self, keys: Iterable[K], lookup: Lookup[K]) -> None:
        self.outcomes: Outcomes[K, V] = Outcomes()
        self.last_code: int = ErrorCode.NONE
        self._lookup = lookup
        self._node_by_key: dict[K, int | None] = {key: lookup.fixed(key) for key in keys}

    @property
    def is_finished(self) -> bool:
        return not self._node_by_key

    def unfound(self) -> list[K]:
        """Return the keys whose broker is unknown."""
        return [key for key, node_id in self._node_by_key.items() if node_id is None]

    def by_node(self) -> Mapping[int, list[K]]:
        """Return the located keys, grouped by broker."""
        found: dict[int, list[K]] = {}
        for key, node_id in self._node_by_key.items():
            if node_id is not None:
                found.setdefault(node_id, []).append(key)
        return found

    def take_findings(self, findings: Findings[K]) -> None:
        """Apply the result of a lookup."""
        self._note(findings.pending)
        self._refuse(findings.refused)
        for key, node_id in findings.node_by_key.items():
            if key in self._node_by_key:
                self._node_by_key[key] = node_id

    def take_result(self, api_result: ApiResult[K, V]) -> None:
        """Apply the result of a request."""
        self._note(api_result.pending)
        self._refuse(api_result.refused)
        for key, value in api_result.done.items():
            if key in self._node_by_key:
                del self._node_by_key[key]
                self.outcomes.done[key] = value
        self.lose(api_result.moved)

    def lose(self, keys: Iterable[K]) -> None:
        """Forget the broker of these keys, because it no longer serves them or its connection broke."""
        for key in keys:
            if key in self._node_by_key:
                self._node_by_key[key] = self._lookup.fixed(key)

    def _refuse(self, refused: Mapping[K, ClientError]) -> None:
        for key, error in refused.items():
            if key in self._node_by_key:
                del self._node_by_key[key]
                self.outcomes.refused[key] = error

    def _note(self, pending: Mapping[K, int]) -> None:
        for code in pending.values():
            self.last_code = code


def in_parts(items: Iterable[Item], size_max: int = KEYS_PER_REQUEST_MAX) -> Iterator[list[Item]]:
    """Split the items into lists of at most `size_max`."""
    rest = iter(items)
    while part := list(islice(rest, size_max)):
        yield part
