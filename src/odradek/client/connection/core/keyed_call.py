"""One operation on many keys, each of which some broker has to be asked about (`AdminApiDriver.java`, the part that decides).

A key is a group, a transactional id, a partition, a broker. A `Lookup` says which broker to ask; a `Call` has the request for it and reads
the response. `Progress` keeps the state of each key: not found yet, at a broker, done, or refused. A key that a response does not settle is
asked about again: at the same broker (it is loading, say), or, if it was `moved`, after another lookup.

Nothing here sends or waits; `client.connection.requester` does.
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
from odradek.client.errors import ClientError, Refused
from odradek.protocol.message import Message

K = TypeVar("K")
V = TypeVar("V")
Item = TypeVar("Item")

# Bounds a request and its response, so that no broker is busy with one client for long.
KEYS_PER_REQUEST_MAX: Final = 500


@dataclass(frozen=True, slots=True)
class Ask(Generic[K]):
    """One request, and the keys it is about. The version lies within the bounds, both included.

    `instead` has one or several requests with the same meaning, for a broker that is too old for this one; without it, such a broker
    refuses the keys.
    """

    request: Message
    response_type: type[Message]
    keys: Sequence[K]
    version_min: int = 0
    version_max: int | None = None
    instead: Callable[[], Iterable[Ask[K]]] | None = None


@dataclass(slots=True)
class Findings(Generic[K]):
    """The result of a lookup: the brokers of keys, and the keys refused for good. The others are looked up again."""

    node_by_key: dict[K, int] = field(default_factory=dict)
    refused: dict[K, ClientError] = field(default_factory=dict)
    brokers: list[Broker] = field(default_factory=list)
    # Why a key has to be looked up again.
    pending: dict[K, int] = field(default_factory=dict)


@dataclass(slots=True)
class ApiResult(Generic[K, V]):
    """The result of one request (`AdminApiHandler.ApiResult`). Keys in none of these are asked about again, at the same broker."""

    done: dict[K, V] = field(default_factory=dict)
    refused: dict[K, ClientError] = field(default_factory=dict)
    # Another broker is to be found for these.
    moved: set[K] = field(default_factory=set)
    # Why keys are asked about again.
    pending: dict[K, int] = field(default_factory=dict)
    # The next request for the rest is another one, and is sent without a pause.
    is_next_at_once: bool = False

    def add_error(self, key: K, code: int, message: str | None, rule: RetryRule) -> None:
        """Take in an error code of one key, which is not NONE."""
        match rule.of(code):
            case RetryDecision.AGAIN:
                self.pending[key] = code
            case RetryDecision.ELSEWHERE:
                self.pending[key] = code
                self.moved.add(key)
            case RetryDecision.REFUSED:
                self.refused[key] = Refused(code, message)

    def add_outcome(self: ApiResult[K, None], key: K, code: int, message: str | None, rule: RetryRule) -> None:
        """Take in the error code of one key, of a request that has nothing else to say."""
        if code == ErrorCode.NONE:
            self.done[key] = None
        else:
            self.add_error(key, code, message, rule)


class RetryDecision(Enum):
    """What an error code means for a key."""

    AGAIN = "again"
    ELSEWHERE = "elsewhere"
    REFUSED = "refused"


@final
@dataclass(frozen=True, slots=True)
class RetryRule:
    """Which codes are worth another try, and for which (whether or not they are in `again`) another broker has to be found first."""

    again: frozenset[int] = frozenset()
    elsewhere: frozenset[int] = frozenset()

    def of(self, code: int) -> RetryDecision:
        if code in self.elsewhere:
            return RetryDecision.ELSEWHERE
        return RetryDecision.AGAIN if code in self.again else RetryDecision.REFUSED

    def also_again(self, *codes: ErrorCode) -> RetryRule:
        return RetryRule(self.again | set(codes), self.elsewhere)


# The errors of every coordinator (`DescribeConsumerGroupsHandler.handleError` and its like).
AT_COORDINATOR: Final = RetryRule(
    again=frozenset({ErrorCode.COORDINATOR_LOAD_IN_PROGRESS}),
    elsewhere=frozenset({ErrorCode.COORDINATOR_NOT_AVAILABLE, ErrorCode.NOT_COORDINATOR}),
)


class Lookup(Protocol[K]):
    """Finds the broker that a request about a key goes to."""

    def asks(self, keys: Collection[K]) -> Iterable[Ask[K]]:
        """The requests for any broker; none where `fixed` knows all of them."""
        ...

    def read(self, ask: Ask[K], response: Message) -> Findings[K]: ...

    def fixed(self, key: K) -> int | None:
        """The broker of a key that needs no looking up."""
        ...


class Call(Protocol[K, V]):
    """The request for some keys, and what its response means."""

    @property
    def lookup(self) -> Lookup[K]: ...

    def asks(self, keys: Collection[K]) -> Iterable[Ask[K]]:
        """The requests to one broker about these keys."""
        ...

    def read(self, node_id: int, ask: Ask[K], response: Message) -> ApiResult[K, V]: ...


@final
@dataclass(slots=True)
class Outcomes(Generic[K, V]):
    """The outcome for each key."""

    done: dict[K, V] = field(default_factory=dict)
    refused: dict[K, ClientError] = field(default_factory=dict)

    def single(self) -> V:
        """The value of the only key.

        Raises:
            ClientError: it was refused.
        """
        for error in self.refused.values():
            raise error
        (found,) = self.done.values()
        return found

    def all(self) -> dict[K, V]:
        """The values of all keys.

        Raises:
            ClientError: one was refused; the first that was.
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
        """The keys whose broker is not known."""
        return [key for key, node_id in self._node_by_key.items() if node_id is None]

    def by_node(self) -> Mapping[int, list[K]]:
        """The keys that can be asked about, by the broker to ask."""
        found: dict[int, list[K]] = {}
        for key, node_id in self._node_by_key.items():
            if node_id is not None:
                found.setdefault(node_id, []).append(key)
        return found

    def take_findings(self, findings: Findings[K]) -> None:
        """Take in the result of a lookup."""
        self._note(findings.pending)
        self._refuse(findings.refused)
        for key, node_id in findings.node_by_key.items():
            if key in self._node_by_key:
                self._node_by_key[key] = node_id

    def take_result(self, api_result: ApiResult[K, V]) -> None:
        """Take in the result of a request."""
        self._note(api_result.pending)
        self._refuse(api_result.refused)
        for key, value in api_result.done.items():
            if key in self._node_by_key:
                del self._node_by_key[key]
                self.outcomes.done[key] = value
        self.lose(api_result.moved)

    def lose(self, keys: Iterable[K]) -> None:
        """The broker of these keys is no longer known: it said so, or its connection broke."""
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
    """The items in lists of at most `size_max`."""
    rest = iter(items)
    while part := list(islice(rest, size_max)):
        yield part
