"""Which converter a configuration means.

`value.converter` names a class, Java's or ours, and `value.converter.schemas.enable` is a setting of it. In Kafka such a setting has no
effect unless the class is named beside it, which costs people days; here it changes the worker's converter for that connector. Where nobody
names one, `LenientValues` and `LenientKeys` take what comes.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from difflib import get_close_matches
from importlib import import_module
from importlib.metadata import entry_points
from typing import Final, Literal, get_args

from odradek.base.errors import SettingError
from odradek.connect.converters.converter import AsHeaderConverter, Converter, HeaderConverter
from odradek.connect.converters.header_text import SimpleHeaderConverter
from odradek.connect.converters.json_converter import LenientKeys, LenientValues
from odradek.connect.data.errors import DataError
from odradek.connect.plugin.compatibility import classify
from odradek.connect.plugin.settings import Definition, NoSettings, definitions_of, settings_from

Part = Literal["key", "value", "header"]

ENTRY_POINTS: Final = "odradek.connect.converters"
_SIMPLE: Final = "odradek.connect.converters.simple_converters"
_NUMBERS: Final = "org.apache.kafka.connect.converters."
JSON: Final = "org.apache.kafka.connect.json.JsonConverter"
SIMPLE_HEADER: Final = "org.apache.kafka.connect.storage.SimpleHeaderConverter"
# Each with its module and class; what they need is imported when somebody names them.
CONVERTERS: Final[Mapping[str, str]] = {
    JSON: "odradek.connect.converters.json_converter:JsonConverter",
    "org.apache.kafka.connect.storage.StringConverter": f"{_SIMPLE}:StringConverter",
    f"{_NUMBERS}ByteArrayConverter": f"{_SIMPLE}:BytesConverter",
    f"{_NUMBERS}BooleanConverter": f"{_SIMPLE}:BooleanConverter",
    f"{_NUMBERS}ShortConverter": f"{_SIMPLE}:ShortConverter",
    f"{_NUMBERS}IntegerConverter": f"{_SIMPLE}:IntegerConverter",
    f"{_NUMBERS}LongConverter": f"{_SIMPLE}:LongConverter",
    f"{_NUMBERS}FloatConverter": f"{_SIMPLE}:FloatConverter",
    f"{_NUMBERS}DoubleConverter": f"{_SIMPLE}:DoubleConverter",
    "io.confluent.connect.avro.AvroConverter": "odradek.connect.converters.avro_converter:AvroConverter",
    "io.confluent.connect.protobuf.ProtobufConverter": "odradek.connect.converters.protobuf_converter:ProtobufConverter",
    "io.confluent.connect.json.JsonSchemaConverter": "odradek.connect.converters.json_schema_converter:JsonSchemaConverter",
    SIMPLE_HEADER: "odradek.connect.converters.header_text:SimpleHeaderConverter",
}


def settings_of(part: Part, config: Mapping[str, str]) -> dict[str, str]:
    """The settings of a converter without their prefix."""
    prefix = f"{part}.converter."
    return {name.removeprefix(prefix): text for name, text in config.items() if name.startswith(prefix)}


def converter_for(part: Literal["key", "value"], connector: Mapping[str, str], worker: Mapping[str, str]) -> Converter:
    """What reads and writes keys or values.

    Raises:
        SettingError: there is no such converter, or its settings are wrong.
    """
    name, settings = _named(part, connector, worker)
    if name is not None or settings:
        return _made(part, name or JSON, settings)
    return LenientKeys() if part == "key" else LenientValues()


def header_converter_for(connector: Mapping[str, str], worker: Mapping[str, str]) -> HeaderConverter:
    """The same for headers, where SimpleHeaderConverter is the default."""
    name, settings = _named("header", connector, worker)
    if _short(name or SIMPLE_HEADER) == _short(SIMPLE_HEADER):
        return SimpleHeaderConverter(NoSettings())
    return AsHeaderConverter(_made("header", name or JSON, settings))


def converter_definitions(kind: Callable[..., Converter]) -> tuple[Definition, ...]:
    """The settings of a converter class."""
    if definitions := getattr(kind, "definitions", None):
        return tuple(definitions())
    return definitions_of(getattr(kind, "settings_class", NoSettings))


def converter_warnings(connector: Mapping[str, str], worker: Mapping[str, str]) -> dict[str, str]:
    """A warning for each converter setting in `connector` that has no effect, by its full name."""
    warnings: dict[str, str] = {}
    for part in get_args(Part):
        prefix = f"{part}.converter."
        # The framework handles `plugin.version`.
        given = {name: text for name, text in connector.items() if name.startswith(prefix) and name != f"{prefix}plugin.version"}
        if not given:
            continue
        try:
            kind = converter_class(_named(part, connector, worker)[0] or (SIMPLE_HEADER if part == "header" else JSON))
        except SettingError:
            continue  # a validation error
        ignored = {prefix + name: reason for name, reason in getattr(kind, "ignored_settings", {}).items()}
        # A converter with `from_config` rejects unknown names itself.
        known = given.keys() - ignored if hasattr(kind, "from_config") else [prefix + one.name for one in converter_definitions(kind)]
        warnings |= classify(given, known, ignored, {}).warnings
    return warnings


def _named(part: Part, connector: Mapping[str, str], worker: Mapping[str, str]) -> tuple[str | None, dict[str, str]]:
    """The class and its settings: the connector's alone where it names a class, else the worker's with the connector's over them."""
    setting = f"{part}.converter"
    if own := connector.get(setting, "").strip():
        return own, settings_of(part, connector)
    return worker.get(setting, "").strip() or None, {**settings_of(part, worker), **settings_of(part, connector)}


def _made(part: Part, name: str, settings: Mapping[str, str]) -> Converter:
    setting = f"{part}.converter"
    kind = converter_class(name, setting)
    try:
        if from_config := getattr(kind, "from_config", None):
            made: Converter = from_config(settings, is_key=part == "key")
            return made
        return kind(settings_from(getattr(kind, "settings_class", NoSettings), settings))
    except (SettingError, DataError) as error:
        raise SettingError(f"{setting}={name}: {error}") from error


def converter_class(name: str, setting: str = "value.converter") -> Callable[..., Converter]:
    """The class that a name means: Java's with or without its package and the word Converter, in any case.

    Raises:
        SettingError: there is none, or a library is missing that it needs.
    """
    places = {_short(java): place for java, place in CONVERTERS.items()}
    places |= {_short(entry.name): entry.value for entry in entry_points(group=ENTRY_POINTS)}
    place = places.get(_short(name))
    if place is None:
        simple = {java.rpartition(".")[2]: java for java in CONVERTERS}
        near = get_close_matches(name.rpartition(".")[2], simple, n=1)
        meant = f"; did you mean {simple[near[0]]}?" if near else f"; there are {', '.join(simple)}"
        raise SettingError(f"Invalid value {name} for configuration {setting}: Class {name} could not be found{meant}")
    module, _, class_name = place.partition(":")
    try:
        found: Callable[..., Converter] = getattr(import_module(module), class_name)
    except ImportError as error:
        raise SettingError(f"{setting}={name}: {error}") from error
    return found


def _short(name: str) -> str:
    return name.strip().rpartition(".")[2].lower().removesuffix("converter").replace("-", "").replace("_", "")
