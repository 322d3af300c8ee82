"""Kerberos through the `gssapi` package and the system library, with credentials from a keytab or the `kinit` ticket cache.

A client may have to contact the KDC, which blocks. A server only reads its keytab.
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
    """A keytab and a principal. None means the default keytab (KRB5_KTNAME, KRB5_CLIENT_KTNAME) and any principal."""

    path: str | None = None
    principal: str | None = None

    @classmethod
    def named_in(cls, options: Mapping[str, str]) -> Keytab:
        """Read the keytab and principal from the options of Java's Krb5LoginModule."""
        return cls(options.get(KEYTAB_OPTION), options.get(PRINCIPAL_OPTION))


@final
class KerberosContext:
    """One side of a GSSAPI exchange (`security.sasl.kerberos.TicketContext`)."""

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
    """The server side, with the service's credentials."""

    __slots__ = ("_credentials",)

    def __init__(self, keytab: Keytab) -> None:
        """Raises Misuse if the library is missing or the keytab is unusable."""
        self._credentials = _credentials("accept", keytab)

    def begin(self) -> KerberosContext:
        """Start the exchange with one client."""
        from gssapi import SecurityContext

        return KerberosContext(SecurityContext(creds=self._credentials, usage="accept"))


def ask_in(service: str, host: str, keytab: Keytab | None = None) -> KerberosContext:
    """Start a client exchange with `service/host`. Without `keytab`, use the `kinit` ticket cache.

    Raises:
        Misuse: the library is missing or the keytab is unusable.
    """
    _require_library()
    credentials = None if keytab is None else _credentials("initiate", keytab)
    from gssapi import Name, NameType, SecurityContext

    target = Name(f"{service}@{host}", NameType.hostbased_service)
    return KerberosContext(SecurityContext(name=target, creds=credentials, usage="initiate"))


def default_realm() -> str:
    """Return the default realm from krb5.conf, or an empty string. Raises Misuse if the library is missing."""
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
        # Keep tickets in a cache private to this process. The library renews them from the keytab.
        store = {"client_keytab": keytab.path, "ccache": f"MEMORY:odradek-{keytab.principal or 'first'}-{keytab.path}"}
    try:
        return Credentials(name=name, usage=usage, store=store or None)
    except GSSError as error:
        path, principal = keytab.path or "the keytab of this machine", keytab.principal or "anybody"
        raise Misuse(f"{path} has no keys for {principal}: {_sentence(error)}") from error


def _sentence(error: Exception) -> str:
    """Return the library's error message on one line."""
    return " ".join(str(error).split())
