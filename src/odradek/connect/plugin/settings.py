"""Declares a connector's settings as a frozen dataclass, from which validation, the REST definitions and the reference docs derive.

    @dataclass(frozen=True, kw_only=True)
    class HitsSettings:
        hits_url: str = setting("Where to post")
        batch_size: int = setting("Records in one request", default=500, minimum=1)

Setting names have dots in place of underscores: `hits.url`, `batch.size`. A field's type determines how its value is parsed: str, int,
float, bool, tuple[str, ...] for a list, or Password for a secret, each optionally with `| None`. `setting_family` collects all settings
whose names match a pattern.
"""

from __future__ import annotations

import types
from collections.abc import Collection, Mapping, Sequence
from dataclasses import MISSING, dataclass, field, fields, is_dataclass
from fnmatch import fnmatchcase
from typing import Any, Final, TypeVar, Union, final, get_args, get_origin, get_type_hints

from odradek.base.errors import Misuse, SettingError
from odradek.config.setting import Importance
from odradek.config.validators import Between, OneOfAnyCase, Validator
from odradek.config.value_text import SettingType, invalid_value, parse_value

S = TypeVar("S")

_DETAILS: Final = "odradek.connect"


@final
class Password(str):
    """A string whose `repr` is masked, to keep it out of logs and error messages. It can be used like any other `str`."""

    __slots__ = ()

    def __repr__(self) -> str:
        return "[hidden]"


_TYPES: Final[Mapping[object, SettingType]] = {
    str: SettingType.STRING,
    int: SettingType.INT,
    float: SettingType.DOUBLE,
    bool: SettingType.BOOLEAN,
    tuple[str, ...]: SettingType.LIST,
    Password: SettingType.PASSWORD,
}


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Definition:
    """A setting's definition, as in the Connect REST API. `default` is None if there is no default."""

    name: str
    type: SettingType = SettingType.STRING
    doc: str = ""
    default: object = None
    is_required: bool = False
    # Whether a required string may be empty.
    may_be_empty: bool = False
    # Whether a string keeps its leading and trailing whitespace.
    is_verbatim: bool = False
    importance: Importance = Importance.MEDIUM
    validator: Validator | None = None
    choices: Sequence[str] = ()
    group: str = ""
    # The name of the dataclass field; empty for settings that do not belong to a connector.
    field_name: str = ""

    def value_in(self, config: Mapping[str, str]) -> object:
        """The value of this setting in a configuration; for a family, the matching settings. Raises SettingError."""
        if "*" in self.name:
            return {name: text for name, text in config.items() if fnmatchcase(name, self.name)}
        return self.parse(config.get(self.name))

    def parse(self, text: str | None) -> object:
        """Parse a value. None means that the setting is absent.

        Raises:
            SettingError: the value is missing or invalid. The message is Kafka's.
        """
        if text is None:
            if self.is_required:
                raise SettingError(f'Missing required configuration "{self.name}" which has no default value.')
            return self.default
        if self.is_required and self.type is SettingType.STRING and not self.may_be_empty and not text.strip():
            raise SettingError(invalid_value(self.name, text, "String must be non-empty"))
        try:
            value = text if self.is_verbatim else parse_value(self.name, self.type, text)
        except SettingError:
            if self.type is SettingType.PASSWORD:
                raise SettingError(invalid_value(self.name, "[hidden]", "not allowed")) from None
            raise
        complaint = None if self.validator is None else self.validator.complaint(self.name, value)
        if complaint is not None:
            raise SettingError(complaint)
        return Password(value) if self.type is SettingType.PASSWORD else value


def setting(
    doc: str,
    *,
    name: str | None = None,
    default: Any = MISSING,
    minimum: float | None = None,
    maximum: float | None = None,
    one_of: Sequence[str] = (),
    validator: Validator | None = None,
    importance: Importance | None = None,
    group: str = "",
    type_: SettingType | None = None,
    may_be_empty: bool = False,
    is_verbatim: bool = False,
) -> Any:
    """Declare a field of a settings dataclass. Without a default it is required, and must be non-empty unless `may_be_empty` is set.

    `name` overrides the setting name derived from the field name. `one_of` lists the allowed values, ignoring case. `type_` overrides the
    type that the definition reports, for example with LONG or SHORT. `is_verbatim` keeps the whitespace around a string.
    """
    if validator is None and one_of:
        validator = OneOfAnyCase(tuple(one_of))
    if validator is None and (minimum is not None or maximum is not None):
        validator = Between(minimum, maximum)
    given = importance or (Importance.HIGH if default is MISSING else Importance.MEDIUM)
    details = _Details(doc, name, validator, tuple(one_of), given, group, type_, may_be_empty, is_verbatim)
    if default is MISSING:
        return field(metadata={_DETAILS: details})
    return field(default=default, metadata={_DETAILS: details})


def setting_family(doc: str, *, name: str, group: str = "") -> Any:
    """A `Mapping[str, str]` field with all settings whose names match `name`, in which `*` matches any text."""
    details = _Details(doc, name, None, (), Importance.LOW, group, SettingType.STRING, may_be_empty=True)
    # The names and values may contain secrets.
    return field(default_factory=dict, repr=False, hash=False, metadata={_DETAILS: details})


@final
@dataclass(frozen=True, slots=True)
class _Details:
    doc: str
    name: str | None
    validator: Validator | None
    choices: Sequence[str]
    importance: Importance
    group: str
    type: SettingType | None
    may_be_empty: bool
    is_verbatim: bool = False


@final
@dataclass(frozen=True, slots=True)
class NoSettings:
    """The settings class of a connector that has no settings."""


def definitions_of(settings_class: type) -> tuple[Definition, ...]:
    """Return the definitions of a settings class, in declaration order.

    Raises:
        Misuse: a field has an unsupported type.
    """
    if not is_dataclass(settings_class):
        raise Misuse(f"{settings_class.__name__} is not a dataclass: decorate it with @dataclass(frozen=True, kw_only=True)")
    hints = get_type_hints(settings_class)
    found = []
    for one in fields(settings_class):
        details = one.metadata.get(_DETAILS) or _Details("", None, None, (), Importance.MEDIUM, "", None, False)
        found.append(
            Definition(
                name=details.name or one.name.replace("_", "."),
                type=details.type or _type_of(hints[one.name], f"{settings_class.__name__}.{one.name}"),
                doc=details.doc,
                default=None if one.default is MISSING else one.default,
                is_required=one.default is MISSING and "*" not in (details.name or ""),
                may_be_empty=details.may_be_empty,
                is_verbatim=details.is_verbatim,
                importance=details.importance,
                validator=details.validator,
                choices=details.choices,
                group=details.group,
                field_name=one.name,
            )
        )
    return tuple(found)


def _type_of(hint: object, where: str) -> SettingType:
    if get_origin(hint) in (Union, types.UnionType):
        (hint,) = (one for one in get_args(hint) if one is not type(None))
    found = _TYPES.get(hint)
    if found is None:
        raise Misuse(f"{where} has the unsupported type {hint}; use str, int, float, bool, tuple[str, ...] or Password")
    return found


def problems_of(definitions: Collection[Definition], config: Mapping[str, str]) -> dict[str, str]:
    """Return the validation errors in a configuration, by setting name."""
    problems = {}
    for definition in definitions:
        try:
            definition.parse(config.get(definition.name))
        except SettingError as error:
            problems[definition.name] = str(error)
    return problems


def settings_from(settings_class: type[S], config: Mapping[str, str]) -> S:
    """Parse a configuration into a settings class, ignoring names that the class does not define.

    Raises:
        SettingError: a required setting is missing, or a value is invalid.
    """
    values = {definition.field_name: definition.value_in(config) for definition in definitions_of(settings_class)}
    return settings_class(**values)
