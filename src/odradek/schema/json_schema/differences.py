"""The kinds of differences between two JSON Schemas, each with its compatibility and explanation.

The names come from Confluent's registry, because programs match on them. In an explanation, `old` and `new` describe the two schemas.
Explanations use "writer" and "reader", because the earlier version is the reader when consumers are upgraded last.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto


class Verdict(Enum):
    COMPATIBLE = auto()
    INCOMPATIBLE = auto()
    INCOMPATIBLE_IF_STRICT = auto()
    """Compatible under the LENIENT policy, which assumes that data has only the properties that its schema describes."""


@dataclass(frozen=True, slots=True)
class DifferenceKind:
    verdict: Verdict
    sentence: str

    def is_compatible(self, *, is_lenient: bool) -> bool:
        return self.verdict is Verdict.COMPATIBLE or (is_lenient and self.verdict is Verdict.INCOMPATIBLE_IF_STRICT)


# This rule surprises Avro users, so its explanation is longer.
_ADDED_TO_OPEN = (
    "The reader's schema requires {new} in the property {name}. The writer's does not describe that property and allows additional ones, "
    "so data may have anything under this name. Either use the compatibility policy LENIENT for this subject, or set "
    '"additionalProperties": false from the first version on.'
)
_UNKNOWN_TO_OLD = (
    "The reader's schema requires {new} in the property {name}. The writer's does not describe that property itself, but allows {old} "
    "under its name."
)
_UNKNOWN_TO_NEW = (
    "The writer's schema allows {old} in the property {name}. The reader's does not describe that property itself, but requires {new} "
    "under its name."
)
_OTHER_ITEM = "The writer's schema allows {old} at this position of a list, the reader's requires {new}."

_STRICT: Mapping[str, str] = {
    "SCHEMA_ADDED": "The writer's schema allows anything here, the reader's requires {new}.",
    "TYPE_NARROWED": "The writer's schema allows {old}, the reader's only {new}.",
    "TYPE_CHANGED": "The writer's schema allows {old}, the reader's requires {new}.",
    "PATTERN_ADDED": "The writer's schema allows any text, the reader's only what matches {new}.",
    "PATTERN_CHANGED": "The writer's schema requires text that matches {old}, the reader's for text that matches {new}.",
    "MULTIPLE_OF_ADDED": "The writer's schema allows any number, the reader's only multiples of {new}.",
    "MULTIPLE_OF_EXPANDED": "The writer's schema allows all multiples of {old}, the reader's only those of {new}.",
    "MULTIPLE_OF_CHANGED": "The writer's schema allows multiples of {old}, the reader's requires multiples of {new}.",
    "UNIQUE_ITEMS_ADDED": "The writer's schema allows equal items in a list, the reader's does not.",
    "REQUIRED_ATTRIBUTE_ADDED": "The property {name} is optional in the writer's schema, and the reader's requires it.",
    "DEPENDENCY_ARRAY_ADDED": "The writer's schema has no dependencies for this property, the reader's requires {new}.",
    "DEPENDENCY_ARRAY_EXTENDED": "With this property, the writer's schema requires {old}, the reader's requires {new}.",
    "DEPENDENCY_ARRAY_CHANGED": "With this property, the writer's schema requires {old}, the reader's requires {new}.",
    "DEPENDENCY_SCHEMA_ADDED": "The writer's schema has no condition for objects with this property, the reader's requires {new}.",
    "ADDITIONAL_ITEMS_REMOVED": "The writer's schema allows additional items, the reader's allows none.",
    "ADDITIONAL_ITEMS_NARROWED": "The writer's schema allows any additional items, the reader's only {new}.",
    "UNEVALUATED_ITEMS_REMOVED": "The writer's schema allows items that no keyword describes, the reader's allows none.",
    "UNEVALUATED_ITEMS_NARROWED": "The writer's schema allows anything in additional items, the reader's only {new}.",
    "ENUM_ARRAY_NARROWED": "The writer's schema allows {old}, the reader's allows less: {new}.",
    "ENUM_ARRAY_CHANGED": "The writer's schema allows {old}, the reader's {new}.",
    "COMBINED_TYPE_CHANGED": "The writer's schema is {old}, the reader's is {new}, which is stricter.",
    "COMBINED_TYPE_SUBSCHEMAS_CHANGED": "The writer's schema includes {old}. Nothing in the reader's matches it; the closest is {new}.",
    "SUM_TYPE_NARROWED": "The writer's schema allows {old}, the reader's has fewer alternatives: {new}.",
    "PRODUCT_TYPE_EXTENDED": "The writer's schema requires {old}, the reader's combines more constraints: {new}.",
    "NOT_TYPE_EXTENDED": "The reader's schema excludes {new}, which is more than {old}, which the writer's excludes.",
    "REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL": "The reader's schema requires the property {name}, which the writer's does not have.",
    "REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL": "The reader's schema requires the property {name}, which the writer's does not have."
    " Make it optional, or give it a default.",
    "ITEM_ADDED_TO_OPEN_CONTENT_MODEL": _OTHER_ITEM,
    "ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL": _OTHER_ITEM,
    "ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": _OTHER_ITEM,
    "ITEM_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": _OTHER_ITEM,
    "COMPARISON_TOO_LARGE": "The schemas have too many combinations: compatibility is still undecided after {new} steps. "
    "Use fewer alternatives in anyOf and oneOf, or the compatibility level NONE.",
}

_STRICT_UNLESS_LENIENT: Mapping[str, str] = {
    "ADDITIONAL_PROPERTIES_REMOVED": "The writer's schema allows properties that it does not describe, the reader's allows none.",
    "ADDITIONAL_PROPERTIES_NARROWED": "The writer's schema allows anything in additional properties, the reader's only {new}.",
    "UNEVALUATED_PROPERTIES_REMOVED": "The writer's schema allows properties that no keyword describes, the reader's allows none.",
    "UNEVALUATED_PROPERTIES_NARROWED": "The writer's schema allows anything in additional properties, the reader's only {new}.",
    "OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL": _ADDED_TO_OPEN,
    "REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_OPEN_CONTENT_MODEL": _ADDED_TO_OPEN,
    "PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL": "The writer's schema has the property {name}, the reader's allows no such property.",
    "PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": _UNKNOWN_TO_OLD,
    "PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL": _UNKNOWN_TO_NEW,
}

_COMPATIBLE = """
    ID_CHANGED TITLE_CHANGED DESCRIPTION_CHANGED DEFAULT_CHANGED SCHEMA_REMOVED TYPE_EXTENDED PATTERN_REMOVED MULTIPLE_OF_REMOVED
    MULTIPLE_OF_REDUCED UNIQUE_ITEMS_REMOVED REQUIRED_ATTRIBUTE_REMOVED REQUIRED_ATTRIBUTE_WITH_DEFAULT_ADDED DEPENDENCY_ARRAY_REMOVED
    DEPENDENCY_ARRAY_NARROWED DEPENDENCY_SCHEMA_REMOVED ADDITIONAL_PROPERTIES_ADDED ADDITIONAL_PROPERTIES_EXTENDED
    UNEVALUATED_PROPERTIES_ADDED UNEVALUATED_PROPERTIES_EXTENDED ADDITIONAL_ITEMS_ADDED ADDITIONAL_ITEMS_EXTENDED UNEVALUATED_ITEMS_ADDED
    UNEVALUATED_ITEMS_EXTENDED ENUM_ARRAY_EXTENDED COMBINED_TYPE_EXTENDED SUM_TYPE_EXTENDED PRODUCT_TYPE_NARROWED NOT_TYPE_NARROWED
    PROPERTY_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CONTENT_MODEL OPTIONAL_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL
    REQUIRED_PROPERTY_WITH_DEFAULT_ADDED_TO_UNOPEN_CONTENT_MODEL PROPERTY_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
    PROPERTY_REMOVED_FROM_OPEN_CONTENT_MODEL PROPERTY_REMOVED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL
    PROPERTY_WITH_FALSE_REMOVED_FROM_CLOSED_CONTENT_MODEL ITEM_WITH_EMPTY_SCHEMA_ADDED_TO_OPEN_CONTENT_MODEL
    ITEM_ADDED_TO_CLOSED_CONTENT_MODEL ITEM_ADDED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL ITEM_REMOVED_FROM_OPEN_CONTENT_MODEL
    ITEM_REMOVED_IS_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL ITEM_WITH_FALSE_REMOVED_FROM_CLOSED_CONTENT_MODEL
"""

_UPPER_LIMITS = "MAX_LENGTH MAXIMUM EXCLUSIVE_MAXIMUM MAX_PROPERTIES MAX_ITEMS MAX_CONTAINS"
_LOWER_LIMITS = "MIN_LENGTH MINIMUM EXCLUSIVE_MINIMUM MIN_PROPERTIES MIN_ITEMS MIN_CONTAINS"


def _of_limits(limits: str, *, stricter: str, looser: str) -> dict[str, DifferenceKind]:
    kinds = {}
    for limit in limits.split():
        kinds[f"{limit}_ADDED"] = DifferenceKind(Verdict.INCOMPATIBLE, "The writer's schema had no such limit, the reader's has {new}.")
        kinds[f"{limit}_{stricter}"] = DifferenceKind(
            Verdict.INCOMPATIBLE, "The limit was {old} in the writer's schema and is stricter in the reader's: {new}."
        )
        kinds[f"{limit}_{looser}"] = DifferenceKind(
            Verdict.COMPATIBLE, "The limit was {old} in the writer's schema and is looser in the reader's: {new}."
        )
        kinds[f"{limit}_REMOVED"] = DifferenceKind(Verdict.COMPATIBLE, "The limit was {old} in the writer's schema, the reader's has none.")
    return kinds


KINDS: Mapping[str, DifferenceKind] = {
    **{name: DifferenceKind(Verdict.INCOMPATIBLE, sentence) for name, sentence in _STRICT.items()},
    **{name: DifferenceKind(Verdict.INCOMPATIBLE_IF_STRICT, sentence) for name, sentence in _STRICT_UNLESS_LENIENT.items()},
    **{name: DifferenceKind(Verdict.COMPATIBLE, "All written data can be read.") for name in _COMPATIBLE.split()},
    **_of_limits(_UPPER_LIMITS, stricter="DECREASED", looser="INCREASED"),
    **_of_limits(_LOWER_LIMITS, stricter="INCREASED", looser="DECREASED"),
}
