"""Tickets of Kerberos, from the library `gssapi` and with it the system's own: a keytab, or what `kinit` has left.

Whoever logs in may have to ask the server of the tickets, which takes time; whoever lets others in reads its keytab only.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import Misuse, ProtocolViolation
from odradek.base.install_hint import install_command

if TYPE_CHECKING:
    from gssapi import Credentials, SecurityContext

KEYTAB_OPTION: Final = "keyTab"
PRINCIPAL_OPTION: Final = "principal"
SERVICE_OPTION: Final = "serviceName"
SERVICE_DEFAULT: Final = "kafka"


@final
@dataclass(frozen=True, slots=True)
class Keytab:
    """Keys in a file, and whose; None stands for what the environment names (KRB5_KTNAME, KRB5_CLIENT_KTNAME), and anybody's."""

    path: str | None = None
    principal: str | None = None

    @classmethod
    def named_in(cls, options: Mapping[str, str]) -> Keytab:
        """That of the options of Java's Krb5LoginModule."""
        return cls(options.get(KEYTAB_OPTION), options.get(PRINCIPAL_OPTION))


@final
class KerberosContext:
    """One side of one exchange (`security.sasl.kerberos.TicketContext`)."""

    __slots__ = ("_context",)

    def __init__(self, context: SecurityContext) -> None:
        self._context = context

    @property
    def is_complete(self) -> bool:
        return bool(self._context.complete)

    @property
    def peer(self) -> str:
        return str(self._context.initiator_name)

    def step(self, token: bytes) -> bytes:
        from gssapi.exceptions import GSSError

        try:
            return self._context.step(token or None) or b""
        except GSSError as error:
            raise ProtocolViolation(_sentence(error)) from error

    def wrap(self, message: bytes) -> bytes:
        return bytes(self._context.wrap(message, False).message)

    def unwrap(self, message: bytes) -> bytes:
        from gssapi.exceptions import GSSError

        try:
            return bytes(self._context.unwrap(message).message)
        except GSSError as error:
            raise ProtocolViolation(_sentence(error)) from error


@final
class KerberosService:
    """Who lets others in, with its keys."""

    __slots__ = ("_credentials",)

    def __init__(self, keytab: Keytab) -> None:
        """Raises Misuse where the library is missing, or the keys cannot be used."""
        self._credentials = _credentials("accept", keytab)

    def begin(self) -> KerberosContext:
        """The exchange with one client."""
        from gssapi import SecurityContext

        return KerberosContext(SecurityContext(creds=self._credentials, usage="accept"))


def ask_in(service: str, host: str, keytab: Keytab | None = None) -> KerberosContext:
    """The exchange with `service/host`; without `keytab` as whoever has called `kinit`.

    Raises:
        Misuse: the library is missing, or the keys cannot be used.
    """
    _require_library()
    credentials = None if keytab is None else _credentials("initiate", keytab)
    from gssapi import Name, NameType, SecurityContext

    target = Name(f"{service}@{host}", NameType.hostbased_service)
    return KerberosContext(SecurityContext(name=target, creds=credentials, usage="initiate"))


def default_realm() -> str:
    """That of this machine's krb5.conf; nothing where it has none. Raises Misuse where the library is missing."""
    _require_library()
    from gssapi import MechType, Name, NameType
    from gssapi.exceptions import GSSError

    try:
        return str(Name("nobody", NameType.user).canonicalize(MechType.kerberos)).partition("@")[2]
    except GSSError:
        return ""


def _require_library() -> None:
    try:
        import gssapi  # noqa: F401
    except ImportError as error:
        raise Misuse(f"GSSAPI needs Kerberos (Debian: libkrb5-dev) and its library: {install_command('kerberos')}") from error


def _credentials(usage: str, keytab: Keytab) -> Credentials:
    _require_library()
    from gssapi import Credentials, Name, NameType
    from gssapi.exceptions import GSSError

    name = None if keytab.principal is None else Name(keytab.principal, NameType.kerberos_principal)
    store = {}
    if keytab.path is not None and usage == "accept":
        store = {"keytab": keytab.path}
    elif keytab.path is not None:
        # Tickets are for this process alone, and the library renews them from the keys.
        store = {"client_keytab": keytab.path, "ccache": f"MEMORY:odradek-{keytab.principal or 'first'}-{keytab.path}"}
    try:
        return Credentials(name=name, usage=usage, store=store or None)
    except GSSError as error:
        path, principal = keytab.path or "the keytab of this machine", keytab.principal or "anybody"
        raise Misuse(f"{path} gives no keys of {principal}: {_sentence(error)}") from error


def _sentence(error: Exception) -> str:
    """What the library says, in one line."""
    return " ".join(str(error).split())
