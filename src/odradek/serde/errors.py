"""What can go wrong with records that have schemas. Each message says what to do, where something can be done."""

from __future__ import annotations

from typing import final

from odradek.base.errors import OdradekError
from odradek.base.install_hint import install_command
from odradek.serde.registered_schema import Refusal


class SerdeError(OdradekError):
    """A value cannot be written, or bytes cannot be read."""


@final
class UnfitValue(SerdeError):
    """A value does not fit the schema; `path` leads to the part that does not, as `lines[2].price`."""

    def __init__(self, path: str, reason: str, schema_name: str | None = None) -> None:
        where = f"{schema_name or 'the value'}{'' if not path or path.startswith('[') else '.'}{path}"
        super().__init__(f"{where}: {reason}")
        self.path = path
        self.reason = reason


@final
class MissingLibrary(SerdeError):
    """What carries out rules of a type is not installed."""

    def __init__(self, type_: str) -> None:
        super().__init__(f"rules of the type {type_} need a library: {install_command('rules')}")


class RegistryError(SerdeError):
    """The registry did not help."""


@final
class RegistryUnreachable(RegistryError):
    """No address of the registry gave a response that counts, however often it was tried."""


@final
class RegistryRefused(RegistryError):
    """The registry says no; `refusal` has its own words and numbers."""

    def __init__(self, what: str, refusal: Refusal, help_line: str = "") -> None:
        super().__init__(f"{what}: {refusal}" + (f"; {help_line}" if help_line else ""))
        self.refusal = refusal
