"""The errors of serializers and the registry client. Messages include a remedy where there is one."""

from __future__ import annotations

from typing import final

from odradek.base.errors import OdradekError
from odradek.base.install_hint import install_command
from odradek.serde.registered_schema import Refusal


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
class MissingLibrary(SerdeError):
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


@final
class RegistryUnreachable(RegistryError):
    """No registry URL returned a usable response, even after retries."""


@final
class RegistryRefused(RegistryError):
    """The registry rejected the request. `refusal` has its status, error code and message."""

    def __init__(self, what: str, refusal: Refusal, help_line: str = "") -> None:
        super().__init__(f"{what}: {refusal}" + (f"; {help_line}" if help_line else ""))
        self.refusal = refusal
