"""Builds the REST API's setting definitions and validation results (`ConfigInfos.java`)."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from odradek.base.errors import SettingError
from odradek.base.json_value import JsonObject, JsonValue
from odradek.config.value_text import SettingType, format_value
from odradek.connect.plugin.settings import Definition

HIDDEN = "[hidden]"


def definition_json(definition: Definition, order: int = -1) -> JsonObject:
    """`order` is the setting's position in its group, starting at 1."""
    return {
        "name": definition.name,
        "type": definition.type.name,
        "required": definition.is_required,
        "default_value": _shown(definition, format_value(definition.type, definition.default)),
        "importance": definition.importance.name,
        "documentation": definition.doc,
        "group": definition.group or None,
        "width": "MEDIUM" if definition.group else "NONE",
        "display_name": definition.name,
        "dependents": [],
        "order_in_group": order if definition.group else -1,
    }


def definitions_json(definitions: Sequence[Definition]) -> list[JsonObject]:
    """Describe all settings of a connector."""
    counts: dict[str, int] = {}
    found = []
    for one in definitions:
        counts[one.group] = counts.get(one.group, 0) + 1
        found.append(definition_json(one, counts[one.group]))
    return found


def config_infos(
    name: str, definitions: Sequence[Definition], config: Mapping[str, str], problems: Mapping[str, Collection[str]]
) -> JsonObject:
    """List every defined or configured setting with its validation errors. A setting without a definition is echoed unchanged."""
    known = {one.name for one in definitions}
    infos: list[JsonValue] = []
    for one, described in zip(definitions, definitions_json(definitions), strict=True):
        value = _value_json(one.name, _parsed_text(one, config.get(one.name)), problems.get(one.name, ()), one.choices)
        infos.append({"definition": described, "value": value})
    for key in (*config, *(one for one in problems if one not in config)):
        if key not in known:
            infos.append({"definition": None, "value": _value_json(key, config.get(key), problems.get(key, ()), ())})
            known.add(key)
    groups = list(dict.fromkeys(one.group for one in definitions if one.group))
    return {"name": name, "error_count": sum(map(len, problems.values())), "groups": [*groups], "configs": infos}


def _value_json(name: str, value: str | None, errors: Collection[str], choices: Sequence[str]) -> JsonObject:
    return {"name": name, "value": value, "recommended_values": [*choices], "errors": [*errors], "visible": True}


def _parsed_text(definition: Definition, text: str | None) -> str | None:
    """Format the parsed value as Kafka does, or return None if it cannot be parsed."""
    try:
        return _shown(definition, format_value(definition.type, definition.parse(text)))
    except SettingError:
        return None


def _shown(definition: Definition, text: str | None) -> str | None:
    return HIDDEN if text is not None and definition.type is SettingType.PASSWORD else text
