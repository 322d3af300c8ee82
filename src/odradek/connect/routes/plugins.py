"""Describes the plugins that are not connectors: transformations, predicates and converters."""

from __future__ import annotations

from importlib.metadata import entry_points

from odradek.base.errors import SettingError
from odradek.connect.converters.choice import CONVERTERS, SIMPLE_HEADER, converter_class, converter_definitions
from odradek.connect.plugin.settings import Definition, NoSettings, definitions_of
from odradek.connect.transforms.chain import ENTRY_POINTS, OF_PARTS, OF_RECORDS, PACKAGE, PREDICATES, class_name_of
from odradek.connect.transforms.third_party import THIRD_PARTY


def other_plugins() -> list[tuple[str, str]]:
    """The type and the class name of each, in Kafka's order of types."""
    return [
        *(("transformation", f"{PACKAGE}{name}${part}") for name in sorted(OF_PARTS) for part in ("Key", "Value")),
        *(("transformation", class_name_of(name)) for name in sorted(OF_RECORDS)),
        *(("transformation", name) for name in sorted({*THIRD_PARTY, *entry_points(group=ENTRY_POINTS).names})),
        *(("predicate", f"{PACKAGE}predicates.{name}") for name in sorted(PREDICATES)),
        *(("converter", name) for name in sorted(CONVERTERS) if name != SIMPLE_HEADER),
        ("header_converter", SIMPLE_HEADER),
    ]


def other_definitions(name: str) -> tuple[Definition, ...] | None:
    """The settings of a plugin, named with or without its package; None if there is no such plugin."""
    kind = {**OF_PARTS, **OF_RECORDS, **PREDICATES}.get(name.rpartition(".")[2].partition("$")[0])
    kind = kind or next((one.load() for one in entry_points(group=ENTRY_POINTS, name=name)), THIRD_PARTY.get(name))
    if kind is not None:
        return definitions_of(getattr(kind, "settings_class", NoSettings))
    try:
        return converter_definitions(converter_class(name))
    except SettingError:
        return None
