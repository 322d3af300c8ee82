"""The errors of serializers and the registry client. Messages include a remedy where there is one."""

from __future__ import annotations

from typing import Final, final

from odradek.base.dependency_errors import DependencyUnavailable
from odradek.base.errors import OdradekError
from odradek.base.install_hint import install_command
from odradek.serde.registered_schema import Refusal

# Only a registry sends these codes. A plain 404 comes from a proxy, or from a URL with the wrong path.
_NOT_FOUND_CODES: Final = range(40400, 40500)
_INCOMPATIBLE: Final = 409
_INVALID: Final = 422
# The registry or the subject is in a mode that allows no registration.
_OPERATION_NOT_PERMITTED: Final = 42205


class SerdeError(OdradekError):
    """A value cannot be written, or bytes cannot be read."""


@final
class UnfitValue(SerdeError):
    """A value does not match the schema. `path` locates the invalid part, such as `lines[2].price`."""

    def __init__(self, path: str, reason: str, schema_name: str | None = None) -> None:
        where = f"{schema_name or 'the value'}{'' if not path or path.startswith('[') else '.'}{path}"
        super().__init__(f"{where}: {reason}")
        self.path = path
        self.reason = reason


@final
class MissingLibrary(SerdeError, DependencyUnavailable):
    """The library that runs a rule type is not installed."""

    def __init__(self, type_: str) -> None:
        super().__init__(f"rules of the type {type_} need a library: {install_command('rules')}")


@final
class SubjectError(SerdeError):
    """A schema cannot be added to its subject, or compared with its versions. `remedy` describes what to change."""

    def __init__(self, what: str, *, remedy: str | None = None) -> None:
        super().__init__(what)
        self.remedy = remedy


class RegistryError(SerdeError):
    """A registry request failed."""


class RegistryUnavailable(RegistryError, DependencyUnavailable):
    """The registry cannot be used. This is never the fault of a record, so the record must not be skipped."""


@final
class RegistryUnreachable(RegistryUnavailable):
    """No registry URL returned a usable response, even after retries."""


class RegistryRefused(RegistryError):
    """The registry rejected the request. `refusal` has its status, error code and message."""

    def __init__(self, what: str, refusal: Refusal, help_line: str = "") -> None:
        super().__init__(f"{what}: {refusal}" + (f"; {help_line}" if help_line else ""))
        self.refusal = refusal


@final
class RegistryDenied(RegistryRefused, RegistryUnavailable):
    """The rejection is not about the schema: the credentials, the permissions, the URL or the registry's mode must change."""


def is_about_schema(refusal: Refusal) -> bool:
    """Whether the registry reports that a schema or subject is missing, incompatible or invalid. Only that can be a record's fault."""
    if refusal.code == _OPERATION_NOT_PERMITTED:
        return False
    return refusal.code in _NOT_FOUND_CODES or refusal.status in (_INCOMPATIBLE, _INVALID)


def refusal_error(what: str, refusal: Refusal, help_line: str = "") -> RegistryRefused:
    """Return the exception for an error response of the registry."""
    error_class = RegistryRefused if is_about_schema(refusal) else RegistryDenied
    return error_class(what, refusal, help_line)
