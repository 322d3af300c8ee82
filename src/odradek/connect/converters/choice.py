"""Resolves the converters of a connector configuration.

`value.converter` names a Java or Odradek class, and `value.converter.schemas.enable` is one of its settings. Kafka ignores such a setting
unless the connector also names the class, which is a common pitfall; here it overrides the worker's converter setting for that connector.
If no converter is configured, `LenientValues` and `LenientKeys` accept any data.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping
from difflib import get_close_matches
from functools import lru_cache
from importlib import import_module
from importlib.metadata import entry_points
from typing import Final, Literal, get_args

from odradek.base.errors import SettingError
from odradek.connect.converters.converter import AsHeaderConverter, Converter, HeaderConverter
from odradek.connect.converters.header_text import SimpleHeaderConverter
from odradek.connect.converters.json_converter import LenientKeys, LenientValues
from odradek.connect.converters.worker_registry import with_registry
from odradek.connect.core.owners import OWNER
from odradek.connect.core.plaintext_secrets import registry_login, registry_plaintext_problem
from odradek.connect.data.errors import DataError
from odradek.connect.plugin.compatibility import Findings, classify
from odradek.connect.plugin.settings import Definition, NoSettings, definitions_of, settings_from

Part = Literal["key", "value", "header"]

ENTRY_POINTS: Final = "odradek.connect.converters"
_SIMPLE: Final = "odradek.connect.converters.simple_converters"
_NUMBERS: Final = "org.apache.kafka.connect.converters."
JSON: Final = "org.apache.kafka.connect.json.JsonConverter"
SIMPLE_HEADER: Final = "org.apache.kafka.connect.storage.SimpleHeaderConverter"
# The `module:class` of each converter. A module and its dependencies are imported on first use.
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
    "io.debezium.converters.CloudEventsConverter": "odradek.connect.converters.cloud_events:CloudEventsConverter",
    SIMPLE_HEADER: "odradek.connect.converters.header_text:SimpleHeaderConverter",
}


def settings_of(part: Part, config: Mapping[str, str]) -> dict[str, str]:
    """The settings of a converter without their prefix."""
    prefix = f"{part}.converter."
    return {name.removeprefix(prefix): text for name, text in config.items() if name.startswith(prefix)}


def converter_for(part: Literal["key", "value"], connector: Mapping[str, str], worker: Mapping[str, str]) -> Converter:
    """Create the key or value converter.

    Raises:
        SettingError: the converter is unknown, or its settings are invalid.
    """
    name, settings = named_converter(part, connector, worker)
    if name is not None or settings:
        return _made(part, name or JSON, connector, worker)
    return LenientKeys() if part == "key" else LenientValues()


def header_converter_for(connector: Mapping[str, str], worker: Mapping[str, str]) -> HeaderConverter:
    """Create the header converter. The default is SimpleHeaderConverter."""
    name, _ = named_converter("header", connector, worker)
    if _short(name or SIMPLE_HEADER) == _short(SIMPLE_HEADER):
        return SimpleHeaderConverter(NoSettings())
    return AsHeaderConverter(_made("header", name or JSON, connector, worker))


def converter_definitions(kind: Callable[..., Converter]) -> tuple[Definition, ...]:
    """The settings of a converter class."""
    if definitions := getattr(kind, "definitions", None):
        return tuple(definitions())
    return definitions_of(getattr(kind, "settings_class", NoSettings))


def converter_findings(connector: Mapping[str, str], worker: Mapping[str, str]) -> Findings:
    """A warning for each converter setting in `connector` that has no effect, by its full name."""
    findings = Findings()
    for part in get_args(Part):
        prefix = f"{part}.converter."
        # The framework handles `plugin.version`.
        given = {name: text for name, text in connector.items() if name.startswith(prefix) and name != f"{prefix}plugin.version"}
        if not given:
            continue
        try:
            kind = converter_class(named_converter(part, connector, worker)[0] or (SIMPLE_HEADER if part == "header" else JSON))
        except SettingError:
            continue  # a validation error
        ignored = {prefix + name: reason for name, reason in getattr(kind, "ignored_settings", {}).items()}
        # A converter with `from_config` rejects unknown names itself.
        known = given.keys() - ignored if hasattr(kind, "from_config") else [prefix + one.name for one in converter_definitions(kind)]
        of_part = classify(given, known, ignored, {})
        findings.warnings.update(of_part.warnings)
        findings.unknown.update(of_part.unknown)
    return findings


def lacks_registry(part: Part, connector: Mapping[str, str], worker: Mapping[str, str]) -> bool:
    """Whether the converter uses a schema registry, and neither the connector nor the worker has the URL of one."""
    try:
        kind = converter_class(named_converter(part, connector, worker)[0] or JSON)
    except SettingError:
        return False
    prefix = getattr(kind, "registry_prefix", None)
    return prefix is not None and not _with_registry(part, prefix, connector, worker).get(f"{prefix}schema.registry.url", "").strip()


def plaintext_registry_problems(connector: Mapping[str, str], worker: Mapping[str, str]) -> dict[str, str]:
    """For valid converters, by setting name. The worker's operator has chosen how the worker's own credentials reach its own registry."""
    problems = {}
    for part in get_args(Part):
        prefix = getattr(converter_class(named_converter(part, connector, worker)[0] or JSON), "registry_prefix", None)
        if prefix is None:
            continue
        settings = _registry_part(_with_registry(part, prefix, connector, worker), prefix)
        of_worker = (with_registry({}, {}, worker, None), _registry_part(_with_registry(part, prefix, {}, worker), prefix))
        if registry_login(settings) in map(registry_login, of_worker):
            continue
        if problem := registry_plaintext_problem(f"{part}.converter.{prefix}", settings):
            problems[f"{part}.converter"] = problem
    return problems


def _registry_part(settings: Mapping[str, str], prefix: str) -> dict[str, str]:
    return {name.removeprefix(prefix): text for name, text in settings.items() if name.startswith(prefix)}


def named_converter(part: Part, connector: Mapping[str, str], worker: Mapping[str, str]) -> tuple[str | None, dict[str, str]]:
    """Return the class name and its settings. The worker's settings are inherited only if the connector names no class."""
    setting = f"{part}.converter"
    if own := connector.get(setting, "").strip():
        return own, settings_of(part, connector)
    return worker.get(setting, "").strip() or None, {**settings_of(part, worker), **settings_of(part, connector)}


def _with_registry(part: Part, prefix: str, connector: Mapping[str, str], worker: Mapping[str, str]) -> dict[str, str]:
    """The settings of a converter whose registry settings start with `prefix`."""
    layers = settings_of(part, connector), {} if connector.get(f"{part}.converter", "").strip() else settings_of(part, worker)
    own, inherited = (_registry_part(layer, prefix) for layer in layers)
    others = {name: text for name, text in (layers[1] | layers[0]).items() if not name.startswith(prefix)}
    return others | {prefix + name: text for name, text in with_registry(own, inherited, worker, connector.get(OWNER)).items()}


def _made(part: Part, name: str, connector: Mapping[str, str], worker: Mapping[str, str]) -> Converter:
    setting = f"{part}.converter"
    kind = converter_class(name, setting)
    prefix = getattr(kind, "registry_prefix", None)
    settings = named_converter(part, connector, worker)[1] if prefix is None else _with_registry(part, prefix, connector, worker)
    try:
        if from_config := getattr(kind, "from_config", None):
            made: Converter = from_config(settings, is_key=part == "key")
            return made
        return kind(settings_from(getattr(kind, "settings_class", NoSettings), settings))
    except (SettingError, DataError) as error:
        raise SettingError(f"{setting}={name}: {error}") from error


def converter_class(name: str, setting: str = "value.converter") -> Callable[..., Converter]:
    """Look up a converter class by its Java name. Case is ignored, and the package and the `Converter` suffix are optional.

    Raises:
        SettingError: the class is unknown, or a library that it needs is missing.
    """
    places = {_short(java): place for java, place in CONVERTERS.items()}
    places |= _installed_converters(tuple((one, os.stat(one).st_mtime_ns) for one in sys.path if os.path.exists(one)))
    place = places.get(_short(name))
    if place is None:
        simple = {java.rpartition(".")[2]: java for java in CONVERTERS}
        near = get_close_matches(name.rpartition(".")[2], simple, n=1)
        meant = f"; did you mean {simple[near[0]]}?" if near else f"; choose from {', '.join(simple)}"
        raise SettingError(f"Invalid value {name} for configuration {setting}: Class {name} could not be found{meant}")
    module, _, class_name = place.partition(":")
    try:
        found: Callable[..., Converter] = getattr(import_module(module), class_name)
    except ImportError as error:
        raise SettingError(f"{setting}={name}: {error}") from error
    return found


@lru_cache(1)
def _installed_converters(search_path: tuple[tuple[str, int], ...]) -> dict[str, str]:
    """This reads the metadata of every package, so it is repeated only when a directory of the search path has changed."""
    return {_short(entry.name): entry.value for entry in entry_points(group=ENTRY_POINTS)}


def _short(name: str) -> str:
    return name.strip().rpartition(".")[2].lower().removesuffix("converter").replace("-", "").replace("_", "")
