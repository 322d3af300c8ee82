"""Which schema registry a command asks, how it gets in, and its schemas with all that they need, ready to be compared."""

from __future__ import annotations

import argparse
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Final

from odradek.base.errors import Misuse
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.schema.file import LATEST, read_schema_text
from odradek.config.properties import parse_entries
from odradek.schema.compatibility import EarlierSchema
from odradek.schema.formats import parse, under_policy
from odradek.schema.parsed_schema import InvalidSchema, ParsedSchema
from odradek.serde.errors import RegistryUnreachable
from odradek.serde.registered_schema import Refusal, Schema
from odradek.serde.registry_client import RegistryClient, registry_path

REGISTRY_DEFAULT: Final = "http://127.0.0.1:8081"
NOT_FOUND: Final = 404


def add_registry_arguments(parser: argparse._ActionsContainer, help_text: str = f"default: {REGISTRY_DEFAULT}") -> None:
    parser.add_argument("--registry", metavar="URL,...", help=help_text)
    parser.add_argument("--registry-config", type=Path, metavar="FILE", help="properties such as basic.auth.user.info=USER:PASSWORD")


@contextmanager
def chosen_registry(options: argparse.Namespace) -> Iterator[RegistryClient]:
    """A client of the registry that the options name. It asks nothing by itself.

    Raises:
        CommandFailed: it cannot be reached, or the options are wrong.
    """
    # A registry that has just started may have no leader yet, and who has mistyped an address does not want to wait for long.
    settings = {"max.retries": "4", "retries.wait.ms": "200"}
    if options.registry_config is not None:
        try:
            settings |= {entry.key: entry.value for entry in parse_entries(read_schema_text(options.registry_config))}
        except ValueError as error:
            raise CommandFailed(f"{options.registry_config} cannot be read: {error}", code=ExitCode.WRONG_USAGE) from error
    url = options.registry or settings.get("schema.registry.url") or REGISTRY_DEFAULT
    try:
        client = RegistryClient(url.split(","), settings)
    except Misuse as error:
        raise CommandFailed(f"--registry: {error}", code=ExitCode.WRONG_USAGE) from error
    with client:
        try:
            yield client
        except RegistryUnreachable as error:
            help_line = "--registry URL names another; `odradek registry` starts one"
            raise CommandFailed(str(error), help_line=help_line) from error


def with_versions(registry: RegistryClient, schema: Schema) -> Schema:
    """The schema, with the number of the latest version where a reference names none."""
    references = [replace(one, version=_latest(registry, one.subject)) if one.version == LATEST else one for one in schema.references]
    return replace(schema, references=tuple(references))


def _latest(registry: RegistryClient, subject: str) -> int:
    there = versions_of(registry, subject)
    if not there:
        raise CommandFailed(f"there is no {subject} to refer to", help_line="register it first")
    return there[-1]


def parsed(registry: RegistryClient, schema: Schema, name: str, *, is_new: bool = True) -> ParsedSchema:
    """Understand a schema; the registry is asked only where it refers to others.

    Raises:
        CommandFailed: it is none. `name` says where it came from.
    """
    others = registry.referenced(with_versions(registry, schema))
    try:
        return parse(schema.schema_type, schema.text, {name: one.text for name, one in others.items()}, is_new=is_new)
    except InvalidSchema as error:
        help_line = (
            "is it Avro? then call it .avsc, or give --type AVRO" if schema.schema_type == "JSON" and '"record"' in schema.text else None
        )
        raise CommandFailed(f"{name} is no schema of type {schema.schema_type}: {error}", help_line=help_line) from error


def versions_of(registry: RegistryClient, subject: str) -> list[int]:
    """The versions of a subject that were not deleted, oldest first; none where there is no such subject."""
    answer = registry.ask("GET", registry_path("subjects", subject, "versions"))
    if isinstance(answer, Refusal):
        if answer.status == NOT_FOUND:
            return []
        raise CommandFailed(f"the versions of {subject} cannot be read: {answer}")
    return sorted(answer)


def earlier_schemas(registry: RegistryClient, subject: str, policy: str | None = None) -> list[EarlierSchema]:
    """Every version of a subject, oldest first, as it is compared under the subject's policy."""
    found = []
    for version in versions_of(registry, subject):
        schema = parsed(registry, registry.version(subject, version).schema, f"version {version} of {subject}", is_new=False)
        found.append(EarlierSchema(version=version, schema=under_policy(schema, policy)))
    return found


def settings_of_subject(registry: RegistryClient, subject: str) -> tuple[str, str | None]:
    """The level of compatibility that holds for a subject, and its policy, if it has one."""
    answer = registry.ask("GET", registry_path("config", subject) + "?defaultToGlobal=true")
    if isinstance(answer, Refusal):
        raise CommandFailed(f"the compatibility level of {subject} cannot be read: {answer}")
    return str(answer["compatibilityLevel"]), answer.get("compatibilityPolicy")
