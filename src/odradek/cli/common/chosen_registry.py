"""Selects a command's schema registry and credentials, and loads schemas with their references for comparison."""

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
    """Yield a client for the registry that the options name. Creating the client sends no request.

    Raises:
        CommandFailed: the registry is unreachable, or the options are invalid.
    """
    # Retry, because a registry that just started may have no leader yet, but briefly, so that a mistyped address fails fast.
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
            help_line = "use --registry URL for another address, or `odradek registry` to start one"
            raise CommandFailed(str(error), help_line=help_line) from error


def with_versions(registry: RegistryClient, schema: Schema) -> Schema:
    """Return the schema with each unversioned reference pinned to the latest version."""
    references = [replace(one, version=_latest(registry, one.subject)) if one.version == LATEST else one for one in schema.references]
    return replace(schema, references=tuple(references))


def _latest(registry: RegistryClient, subject: str) -> int:
    there = versions_of(registry, subject)
    if not there:
        raise CommandFailed(f"the referenced subject {subject} does not exist", help_line="register it first")
    return there[-1]


def parsed(registry: RegistryClient, schema: Schema, name: str, *, is_new: bool = True) -> ParsedSchema:
    """Parse a schema. The registry is queried only to resolve references.

    Raises:
        CommandFailed: the schema is invalid. `name` identifies its source in the message.
    """
    others = registry.referenced(with_versions(registry, schema))
    try:
        return parse(schema.schema_type, schema.text, {name: one.text for name, one in others.items()}, is_new=is_new)
    except InvalidSchema as error:
        help_line = (
            "if it is Avro, use the extension .avsc or --type AVRO" if schema.schema_type == "JSON" and '"record"' in schema.text else None
        )
        raise CommandFailed(f"{name} is not a valid {schema.schema_type} schema: {error}", help_line=help_line) from error


def versions_of(registry: RegistryClient, subject: str) -> list[int]:
    """Return a subject's undeleted versions, oldest first, or an empty list if the subject does not exist."""
    answer = registry.ask("GET", registry_path("subjects", subject, "versions"))
    if isinstance(answer, Refusal):
        if answer.status == NOT_FOUND:
            return []
        raise CommandFailed(f"the versions of {subject} cannot be read: {answer}")
    return sorted(answer)


def earlier_schemas(registry: RegistryClient, subject: str, policy: str | None = None) -> list[EarlierSchema]:
    """Return every version of a subject, oldest first, prepared for comparison under the subject's policy."""
    found = []
    for version in versions_of(registry, subject):
        schema = parsed(registry, registry.version(subject, version).schema, f"version {version} of {subject}", is_new=False)
        found.append(EarlierSchema(version=version, schema=under_policy(schema, policy)))
    return found


def settings_of_subject(registry: RegistryClient, subject: str) -> tuple[str, str | None]:
    """Return a subject's effective compatibility level and its compatibility policy, if any."""
    answer = registry.ask("GET", registry_path("config", subject) + "?defaultToGlobal=true")
    if isinstance(answer, Refusal):
        raise CommandFailed(f"the compatibility level of {subject} cannot be read: {answer}")
    return str(answer["compatibilityLevel"]), answer.get("compatibilityPolicy")
