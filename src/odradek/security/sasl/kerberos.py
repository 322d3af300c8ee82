"""The server and client sides of GSSAPI with Kerberos (RFC 4752).

The peers first exchange tokens until the security context is established. The server then offers security layers. Kafka uses none, because
TLS protects the connection. The caller supplies the context; `odradek.net.kerberos` implements it.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Final, Protocol, final

from odradek.base.errors import Misuse, ProtocolViolation
from odradek.security.kerberos_names import LocalNames
from odradek.security.sasl.exchange import Accepted, Challenge, Rejected, Step
from odradek.security.sasl.proofs import Dialogue

# The bit for "no security layer". The three bytes after it are the maximum size of protected messages, here zero.
NO_LAYER: Final = 1
_WITHOUT_PROTECTION: Final = bytes((NO_LAYER, 0, 0, 0))


class TicketContext(Protocol):
    """One side of a GSSAPI security context. Every method raises ProtocolViolation if the peer's message is invalid."""

    @property
    def is_complete(self) -> bool: ...

    @property
    def peer(self) -> str:
        """The peer's principal, once the context is established."""
        ...

    def step(self, token: bytes) -> bytes:
        """Return the reply to the peer's token. The client's first call passes an empty token."""
        ...

    def wrap(self, message: bytes) -> bytes: ...

    def unwrap(self, message: bytes) -> bytes: ...


class _Stage(Enum):
    TICKETS = auto()
    OFFERING = auto()
    CHOOSING = auto()


@final
class KerberosExchange:
    """One authentication. `names` maps the Kerberos principal to a user name."""

    __slots__ = ("_begin", "_context", "_names", "_stage")

    def __init__(self, begin: Callable[[], TicketContext], names: LocalNames) -> None:
        self._begin = begin
        self._context: TicketContext | None = None
        self._names = names
        self._stage = _Stage.TICKETS

    def step(self, message: bytes, now_ms: int) -> Step:
        try:
            if self._context is None:
                self._context = self._begin()
            return self._next(self._context, message)
        except ProtocolViolation as violation:
            # The client gets Kafka's message. The cause is only logged.
            reason = "Authentication failed during authentication due to invalid credentials with SASL mechanism GSSAPI"
            return Rejected(reason=reason, detail=str(violation))

    def _next(self, context: TicketContext, message: bytes) -> Step:
        if self._stage is _Stage.TICKETS:
            response = context.step(message)
            if not context.is_complete:
                return Challenge(response)
            self._stage = _Stage.OFFERING
            if response:
                return Challenge(response)
            message = b""
        if self._stage is _Stage.OFFERING:
            if message:
                raise ProtocolViolation("the client sent more data after the ticket exchange")
            self._stage = _Stage.CHOOSING
            return Challenge(context.wrap(_WITHOUT_PROTECTION))
        chosen = context.unwrap(message)
        if len(chosen) < len(_WITHOUT_PROTECTION) or chosen[0] != NO_LAYER:
            raise ProtocolViolation("the client chose a quality of protection that was not offered")
        return self._accepted(context.peer)

    def _accepted(self, principal: str) -> Step:
        try:
            user = self._names.name_of(principal)
        except Misuse as error:
            return Rejected(reason=f"Failed to set name for '{principal}' based on Kerberos authentication rules.", detail=str(error))
        if user is None:
            return Rejected(
                reason=f"Failed to set name for '{principal}' based on Kerberos authentication rules.",
                detail="no rule of sasl.kerberos.principal.to.local.rules matches it",
            )
        return Accepted(user=user)


def tickets(context: TicketContext) -> Dialogue:
    """The client side. Raises ProtocolViolation if the server requires a security layer."""
    message = context.step(b"")
    while not context.is_complete:
        message = context.step((yield message))
    offered = context.unwrap((yield message))
    if not offered or not offered[0] & NO_LAYER:
        raise ProtocolViolation("it requires a Kerberos quality of protection that Kafka clients do not support")
    yield context.wrap(_WITHOUT_PROTECTION)
