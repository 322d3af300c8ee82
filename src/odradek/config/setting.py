"""The definition of a setting: its Kafka name, type, default, valid values and effect.

A `Setting` is both a table row and a typed key into `Settings`: the type checker knows that `settings[LOG_SEGMENT_BYTES]` is an `int`.
Names and defaults appear only in the tables (`broker`, `topic`, `group`, `client_metrics`), which drive parsing, validation,
DescribeConfigs and the reference page.

`effect` defines what this version does with a non-default value. With ACTS it takes effect. With INERT it is accepted, and a startup notice
reports that it has no effect. With REFUSED it is rejected, because ignoring it would be dangerous.

Precedence between sources is in `settings` and `broker.configs.dynamic`. The wire format is in `broker.configs.description`.
"""

from __future__ import annotations

from enum import Enum, IntEnum
from typing import Generic, TypeVar, final

from odradek.base.errors import SettingError
from odradek.base.quick_tuple import NamedTuple
from odradek.config.validators import Elements, Validator
from odradek.config.value_text import SettingType, format_value, parse_value

T = TypeVar("T", covariant=True)


class Importance(IntEnum):
    """How likely it is that an operator has to think about a setting."""

    LOW = 0
    MEDIUM = 1
    HIGH = 2


class DynamicScope(Enum):
    """Whether a broker setting can be updated dynamically, and at which level."""

    READ_ONLY = "read-only"
    PER_BROKER = "per-broker"
    CLUSTER_WIDE = "cluster-wide"


class Effect(Enum):
    """What this version does with a value that differs from the default."""

    ACTS = "acts"
    INERT = "inert"
    REFUSED = "refused"


class Synonym(NamedTuple):
    """A broker setting that provides another setting's fallback value. `factor` converts to the other setting's unit."""

    setting: Setting[object]
    factor: int = 1

    def convert(self, text: str) -> str:
        """The text in the other setting's unit."""
        return text if self.factor == 1 else str(int(text) * self.factor)


@final
class Setting(Generic[T]):
    """A row of a settings table. `default` is a parsed value, or None if Kafka has no default.

    `synonyms` are the broker settings that apply while this one is unset, in order of precedence. This is not a dataclass, because every
    start creates four hundred rows.
    """

    __slots__ = ("default", "doc", "effect", "importance", "is_internal", "is_required", "name", "scope", "synonyms", "type", "validator")

    def __init__(
        self,
        name: str,
        type_: SettingType,
        default: T,
        doc: str,
        importance: Importance,
        scope: DynamicScope,
        effect: Effect,
        validator: Validator | None,
        is_internal: bool,
        is_required: bool,
        synonyms: tuple[Synonym, ...],
    ) -> None:
        self.name = name
        self.type = type_
        self.default = default
        self.doc = doc
        self.importance = importance
        self.scope = scope
        self.effect = effect
        self.validator = validator
        self.is_internal = is_internal
        self.is_required = is_required
        self.synonyms = synonyms

    def __repr__(self) -> str:
        return f"Setting({self.name})"

    @property
    def acts(self) -> bool:
        """Whether changing the value changes what this version does."""
        return self.effect is Effect.ACTS

    @property
    def is_sensitive(self) -> bool:
        """Whether the value is a secret that no response may contain."""
        return self.type is SettingType.PASSWORD

    @property
    def is_dynamic(self) -> bool:
        """Whether the value can change while the node runs."""
        return self.scope is not DynamicScope.READ_ONLY

    @property
    def allowed(self) -> str:
        """The valid values in readable form. Empty if any value of the type is valid."""
        return str(self.validator) if self.validator is not None else ""

    @property
    def default_text(self) -> str | None:
        """The default as it would be written in a file, or None when there is none."""
        return None if self.is_required else format_value(self.type, self.default)

    def parse(self, text: str) -> T:
        """Parse and validate `text`.

        Raises:
            SettingError: the text is not of the setting's type, or the value is not allowed.
        """
        value = parse_value(self.name, self.type, text)
        if isinstance(value, tuple) and isinstance(self.validator, Elements):
            # Kafka drops duplicates of a list before it validates it (`ConfigDef.parseValue`).
            value = tuple(dict.fromkeys(value))
        self.check(value)
        # All rows come from the constructors in `declaration`, which guarantee that the type matches T.
        return value  # type: ignore[return-value]

    def check(self, value: object) -> None:
        """Validate a parsed value.

        Raises:
            SettingError: the value is not allowed. The message states what is.
        """
        if self.validator is None:
            return
        complaint = self.validator.complaint(self.name, value)
        if complaint is not None:
            raise SettingError(complaint)

    def format(self, value: object) -> str | None:
        """Format a parsed value as Apache Kafka does."""
        return format_value(self.type, value)
