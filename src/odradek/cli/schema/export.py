"""`odradek schema export`: writes all schemas of a registry and their ids to one file, for `odradek schema import` or another registry."""

from __future__ import annotations

import argparse
import binascii
import json
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Final

from odradek.base.json_value import JsonObject
from odradek.cli.common.chosen_registry import add_registry_arguments, chosen_registry
from odradek.cli.output.binary_stdout import write_stdout
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.registry.core.schema_version import AVRO
from odradek.registry.core.subject_config import SubjectConfig
from odradek.registry.core.topic_records import SchemaKey, TopicRecord, config_record
from odradek.registry.importing.apicurio import zip_of_schemas
from odradek.registry.importing.glue import answers_of
from odradek.registry.importing.saved_formats import HEX_BACKUP, version_in_rest
from odradek.registry.importing.saved_schemas import SavedSchemas
from odradek.serde.registered_schema import Refusal
from odradek.serde.registry_client import RegistryClient, registry_path
from odradek.serde.subjects.versions import NOT_FOUND

SCHEMAS, RECORDS, KARAPACE, APICURIO, GLUE = "schemas", "records", "karapace", "apicurio", "glue"
PAGE: Final = 1_000
STDOUT: Final = "-"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", metavar="FILE", help="the output file; - for standard output")
    parser.add_argument(
        "--form",
        choices=(SCHEMAS, RECORDS, KARAPACE, APICURIO, GLUE),
        default=SCHEMAS,
        help="schemas: the response of GET /schemas (default); records: _schemas records, with a tab between key and value; "
        "karapace: a version 2 backup; apicurio: an export ZIP file. These three include the settings. glue: GetSchemaVersion "
        "responses",
    )
    add_registry_arguments(parser)


def run(options: argparse.Namespace) -> int:
    with chosen_registry(options) as registry:
        schemas = _all_schemas(registry)
        has_settings = options.form not in (SCHEMAS, GLUE)
        configs = dict(_configs(registry, sorted({str(one["subject"]) for one in schemas}))) if has_settings else {}
    data, skipped = _written(options.form, schemas, configs)
    for one in skipped:
        print(f"skipped: {one}", file=sys.stderr)
    if options.file == STDOUT:
        sys.stdout.flush()
        write_stdout(data)
        return ExitCode.DONE
    try:
        Path(options.file).write_bytes(data)
    except OSError as error:
        raise CommandFailed(f"{options.file} cannot be written: {error.strerror}", code=ExitCode.WRONG_USAGE) from error
    print(f"schemas written to {options.file}: {len(schemas) - len(skipped)}", file=sys.stderr)
    return ExitCode.DONE


def _written(form: str, schemas: list[JsonObject], configs: Mapping[str | None, SubjectConfig]) -> tuple[bytes, list[str]]:
    """Return the file's contents, and the schemas that the format cannot represent."""
    if form == SCHEMAS:
        return (json.dumps(schemas, ensure_ascii=False, indent=1) + "\n").encode(), []
    if form == GLUE:
        text, skipped = answers_of(map(version_in_rest, schemas))
        return text.encode(), skipped
    if form == APICURIO:
        saved = SavedSchemas(list(map(version_in_rest, schemas)), {subject: config.json() for subject, config in configs.items()})
        for one in saved.versions:
            if one.body.keys() & {"metadata", "ruleSet"}:
                print(f"without its metadata and rules: version {one.version} of {one.subject}", file=sys.stderr)
        return zip_of_schemas(saved), []
    records = [_record(one) for one in schemas] + [_encoded(config_record(subject, config)) for subject, config in configs.items()]
    return _in_hex(records) if form == KARAPACE else b"".join(b"%s\t%s\n" % record for record in records), []


def _all_schemas(registry: RegistryClient) -> list[JsonObject]:
    """Return all schemas, marking the soft-deleted ones, because not every registry marks them."""
    live = {_key(one) for one in _pages(registry, "")}
    return [one if _key(one) in live else one | {"deleted": True} for one in _pages(registry, "&deleted=true")]


def _pages(registry: RegistryClient, query: str) -> Iterator[JsonObject]:
    known: set[tuple[object, object]] = set()
    while True:
        # With this prefix Confluent's registry lists every context.
        answer = registry.ask("GET", f"/schemas?subjectPrefix=%3A%2A%3A&offset={len(known)}&limit={PAGE}{query}")
        if isinstance(answer, Refusal):
            raise CommandFailed(f"the schemas cannot be read: {answer}")
        fresh = [one for one in answer if _key(one) not in known]
        yield from fresh
        known.update(map(_key, fresh))
        # A registry without pagination, such as Karapace, returns everything each time.
        if not fresh:
            return


def _key(schema: JsonObject) -> tuple[object, object]:
    return schema["subject"], schema["version"]


def _record(schema: JsonObject) -> tuple[bytes, bytes]:
    names = ("subject", "version", "id", "schemaType", "references", "metadata", "ruleSet", "schema")
    value: JsonObject = {name: schema[name] for name in names if schema.get(name) and (name, schema[name]) != ("schemaType", AVRO)}
    value["deleted"] = schema.get("deleted") is True
    return _encoded(TopicRecord(SchemaKey(str(schema["subject"]), int(str(schema["version"]))), value))


def _configs(registry: RegistryClient, subjects: list[str]) -> Iterator[tuple[str | None, SubjectConfig]]:
    for subject in (None, *subjects):
        answer = registry.ask("GET", registry_path("config", *([] if subject is None else [subject])))
        if isinstance(answer, Refusal):
            if answer.status == NOT_FOUND:
                continue
            raise CommandFailed(f"the settings of {subject or 'the registry'} cannot be read: {answer}")
        yield subject, SubjectConfig.read(answer)


def _encoded(record: TopicRecord) -> tuple[bytes, bytes]:
    return record.key.encode(), record.encode_value() or b""


def _in_hex(records: list[tuple[bytes, bytes]]) -> bytes:
    lines = [b"%s\t%s\n" % (binascii.hexlify(key).upper(), binascii.hexlify(value).upper()) for key, value in records]
    return HEX_BACKUP.encode() + b"\n" + b"".join(lines)
