"""Writes records: one from a form, a copy of an existing one, or all of an uploaded file."""

from __future__ import annotations

import asyncio
import json
import shlex
from base64 import b64decode, b64encode
from collections.abc import Sequence
from itertools import islice
from typing import Final

from starlette.responses import Response

from odradek.base.errors import OdradekError
from odradek.client import BufferFull, ClientError, ConsumerRecord, Delivery, Header, RecordMetadata
from odradek.client.producer.core.partitioner import partition_of_key
from odradek.config.redaction import HIDDEN
from odradek.console.errors import Failure
from odradek.console.http.effects import Effect
from odradek.console.http.page import Change, Page, Routes, option
from odradek.console.pages.records import registry_option, selected_record
from odradek.console.pages.topics import described_topic
from odradek.console.records.encoding import encoder_of, registered_parts
from odradek.console.records.files import (
    AUTOMATIC,
    IMPORT_FORMATS,
    IMPORT_PARTITIONS,
    NewRecord,
    detected_format,
    is_csv_export,
    parse_records,
)
from odradek.console.records.reading import TopicReader
from odradek.console.redaction import is_redacted
from odradek.console.view.formats import counted
from odradek.serde import RegistryError, SerdeError
from odradek.serde.frame import without_schema_header
from odradek.toolkit.display.record_json import RAW_HEADERS, header_pairs, printed_bytes, text_of
from odradek.toolkit.display.shown_data import Decoded, compact_json
from odradek.toolkit.files.csv_rows import CsvOptions
from odradek.values.primitives import BINARY_PRIMITIVES

routes: Final = Routes()

UPLOAD_BYTES_MAX: Final = 16 << 20
IMPORT_RECORDS_MAX: Final = 100_000
# A text area becomes sluggish beyond this.
EDIT_BYTES_MAX: Final = 512 << 10
# A longer value appears as a file name in the command line.
INLINE_CHARACTERS_MAX: Final = 300
ENCODINGS: Final = {
    "text": "Text or JSON",
    "base64": "Base64",
    "schema": "JSON, written with the latest schema",
    **{name: f"Java {name}" for name in BINARY_PRIMITIVES},
    "null": "Null",
}
KEY_ENCODINGS: Final = {name: label for name, label in ENCODINGS.items() if name != "null"}


@routes.get("/topic/{topic}/produce")
async def produce_form(page: Page) -> Response:
    topic = await described_topic(page)
    draft = {"key": "", "key_encoding": "text", "value": "", "value_encoding": "text", "headers": "", "headers_encoding": "text"}
    original = None
    if "offset" in page.query:
        reader, original = await selected_record(page, topic)
        draft = await asyncio.to_thread(_draft_of, reader, original)
    else:
        draft |= {f"{part}_encoding": "schema" for part in await registered_parts(page.access.registry, topic.name)}
    encodings = {name: label for name, label in ENCODINGS.items() if name != "schema" or page.cluster.registry}
    key_encodings = {name: label for name, label in encodings.items() if name in KEY_ENCODINGS}
    return page.render(
        "records/produce.html", topic=topic, draft=draft, original=original, encodings=encodings, key_encodings=key_encodings
    )


def _draft_of(reader: TopicReader, record: ConsumerRecord) -> dict[str, str]:
    """The form's fields for a record. What a text field would alter is shown in Base64."""
    if sum(len(one or b"") for one in (record.key, record.value, *(header.value for header in record.headers))) > EDIT_BYTES_MAX:
        raise Failure(f"Records over {EDIT_BYTES_MAX >> 10} KiB cannot be edited here", "Download the value and use odradek produce.")
    decoded = reader.decoder.decode(record)
    headers = record.headers
    if decoded.value is record.value:
        value, value_encoding = _editable(record.value, "\r\0")
    else:
        value_encoding = "schema"
        value = compact_json(decoded.value.data) if isinstance(decoded.value, Decoded) else decoded.value.decode(errors="replace")
        headers = without_schema_header(headers, is_key=False)
    key, key_encoding = _editable(record.key, "\r\n\0")
    if record.key is None or record.key == b"":
        key_encoding = "text" if record.key is None else "base64"
    is_plain = all(_editable(one.value, "\r\n\0")[1] == "text" and _is_plain_name(one.key) for one in headers)
    lines = "\n".join(f"{one.key}={(one.value or b'').decode()}" for one in headers) if is_plain else compact_json(header_pairs(headers))
    return {
        "key": key,
        "key_encoding": key_encoding,
        "value": value,
        "value_encoding": value_encoding,
        "headers": lines,
        "headers_encoding": "text" if is_plain else "json",
    }


def _is_plain_name(name: str) -> bool:
    return name != "" and name == name.strip() and name.isprintable() and "=" not in name


def _editable(data: bytes | None, altered: str) -> tuple[str, str]:
    if data is None:
        return "", "null"
    text = data.decode(errors="replace")
    return (b64encode(data).decode(), "base64") if any(one in text for one in altered + "\ufffd") else (text, "text")


@routes.action("/topic/{topic}/produce")
def produce(page: Page) -> Change:
    form, topic = page.form, page.request.path_params["topic"]
    encoding, partition = form.choice("value_encoding", ENCODINGS), form.integer("partition")
    key_encoding = form.choice("key_encoding", KEY_ENCODINGS)
    is_text_key = key_encoding != "base64"
    key = form.exact("key").encode() or None if is_text_key else _from_base64(form.exact("key"), "key")
    value = (
        None if encoding == "null" else _from_base64(form.exact("value"), "value") if encoding == "base64" else form.exact("value").encode()
    )
    headers = _headers(page)

    async def run() -> str:
        await _check_target(page, partition)
        records = await asyncio.to_thread(_encoded, page, [NewRecord(key, value, headers, partition=partition)], key_encoding, encoding, "")
        (written,) = await _send(page, topic, records)
        return f"Wrote offset {written.offset} of partition {written.partition}."

    words = [*option("--partition", partition), *_encoding_options(page, key_encoding, encoding)]
    named = {one.key: text_of(one.value) for one in headers}
    repeated = {RAW_HEADERS: header_pairs(headers)} if len(named) < len(headers) else {}
    line = compact_json({"key": text_of(key), "headers": named, **repeated, "value": text_of(value)})
    text = form.exact("value")
    if len(line) > INLINE_CHARACTERS_MAX:
        command = page.command("produce", topic, "record.jsonl", "--format", "records", *words)
    elif is_text_key and encoding not in ("base64", "null") and text and "\n" not in text and form.text("headers_encoding") != "json":
        words += [*option("--key", form.exact("key")), *(f"--header={name}={one}" for name, one in form.pairs("headers"))]
        command = f"printf '%s\\n' {shlex.quote(text)} | {page.command('produce', topic, *words)}"
    else:
        command = f"printf '%s\\n' {shlex.quote(line)} | {page.command('produce', topic, '--format', 'records', *words)}"
    return Change(command=command, audit=("WRITE", "TOPIC", topic), run=run, next_url=page.url("topic", topic, "records"))


def _headers(page: Page) -> list[Header]:
    if page.form.text("headers_encoding") != "json":
        return [Header(name, value.encode()) for name, value in page.form.pairs("headers")]
    try:
        return [Header(name.encode().decode(), printed_bytes(value)) for name, value in json.loads(page.form.text("headers", "[]"))]
    except ValueError, TypeError, AttributeError, RecursionError:
        raise Failure("The headers are invalid", 'Write a JSON list such as [["name", "text"], ["id", {"base64": "AAE="}]].') from None


def _from_base64(text: str, name: str) -> bytes:
    try:
        return b64decode("".join(text.split()), validate=True)
    except ValueError:
        raise Failure(f"The {name} is not valid Base64") from None


@routes.action("/topic/{topic}/import", body_bytes_max=2 * UPLOAD_BYTES_MAX)
def import_file(page: Page) -> Change:
    form, topic = page.form, page.request.path_params["topic"]
    file_format = form.choice("format", IMPORT_FORMATS)
    if file_format == AUTOMATIC and not form.is_draft:
        file_format = detected_format(form.exact("file"), form.text("file.name"))
    key_encoding, encoding = ("schema" if form.flag(name) else "text" for name in ("key_schema", "schema"))
    key_field = form.text("key_field")
    infers_types, notes = file_format == "csv" and form.text("cells") == "typed", list[str]()
    keeps_partitions = file_format == "records" and form.choice("partitions", IMPORT_PARTITIONS) == "exported"
    prepared: list[NewRecord] = []

    def prepare() -> list[NewRecord]:
        if key_field and file_format == "records":
            raise Failure("Exported records already have their keys", "Clear the key field, or choose another format.")
        options = CsvOptions(infers_types=infers_types)
        parsed = parse_records(form.required("file"), file_format, key_field, options, notes.append, has_schema=encoding == "schema")
        records = list(islice(parsed, IMPORT_RECORDS_MAX + 1))
        if len(records) > IMPORT_RECORDS_MAX:
            raise Failure(f"The file has more than {IMPORT_RECORDS_MAX:,} records", "Import it with the command line.", status=413)
        return _encoded(page, records, key_encoding, encoding, file_format)

    async def plan() -> Effect | None:
        partition_count = len((await described_topic(page)).partitions)
        prepared[:] = await asyncio.to_thread(prepare)
        exported = {record.partition for record in prepared} - {None}
        has_partitions = exported.issubset(range(partition_count))
        if keeps_partitions and has_partitions:
            return await asyncio.to_thread(_misplaced_keys, prepared, topic, partition_count)
        if keeps_partitions:
            notes.append("The topic lacks some of the exported partitions, so the keys chose the partitions")
        prepared[:] = [record._replace(partition=None) for record in prepared]
        return None

    async def run() -> str:
        written = await _send(page, topic, prepared)
        return f"Imported {counted(len(written), 'record')} into {topic}." + "".join(f" {note}." for note in notes[:5])

    words = [*option("--key-from", key_field), *["--infer-types"] * infers_types, *_encoding_options(page, key_encoding, encoding)]
    command = page.command("produce", topic, form.text("file.name", "FILE"), "--format", file_format, *words)
    if file_format == AUTOMATIC or keeps_partitions or (file_format == "records" and is_csv_export(form.exact("file"))):
        # A draft has no file to detect the format from, and no command keeps the partitions or reads the console's CSV.
        command = ""
    return Change(command=command, audit=("WRITE", "TOPIC", topic), plan=plan, run=run, next_url=page.url("topic", topic, "records"))


def _misplaced_keys(records: Sequence[NewRecord], topic: str, partition_count: int) -> Effect | None:
    """The export can be from a topic with fewer partitions or with another partitioner. Only the user knows which."""
    count = sum(
        record.key is not None and record.partition not in (None, partition_of_key(record.key, partition_count)) for record in records
    )
    if not count:
        return None
    return Effect(
        title=f"This writes {counted(count, 'record')} to another partition of {topic} than Kafka's default partitioner chooses",
        lines=[
            "That is right if the topic's producers use the partitioner and the partition count of the exported topic.",
            "Otherwise a key would be in two partitions, which breaks its order and compaction. Choose the partitions By the key instead.",
        ],
        verb="Keep the partitions",
        basis=(partition_count, count),
    )


async def _check_target(page: Page, partition: int | None) -> None:
    """A producer would create a missing topic, and wait for a missing partition."""
    topic = await described_topic(page)
    if partition is not None and partition not in topic.partitions:
        raise Failure(f"{topic.name} has no partition {partition}")


def _encoding_options(page: Page, keys: str, values: str) -> list[str]:
    """The options of `odradek produce`, where `--registry` implies a schema for the values."""
    words = [*registry_option(page)] if "schema" in (keys, values) else []
    if values == "schema":
        words += option("--message", page.form.text("message"))
    elif words or values in BINARY_PRIMITIVES:
        words += option("--values", values if values in BINARY_PRIMITIVES else "text")
    if keys in ("schema", *BINARY_PRIMITIVES):
        words += [*option("--keys", keys), *option("--key-message", page.form.text("key_message") if keys == "schema" else "")]
    return words


def _encoded(page: Page, records: list[NewRecord], keys: str, values: str, file_format: str) -> list[NewRecord]:
    registry, topic = page.access.registry, page.request.path_params["topic"]
    has_keys = any(record.key is not None for record in records)
    encode_key = encoder_of(registry, topic, "key", keys if has_keys else "text", page.form.text("key_message"), file_format)
    encode_value = encoder_of(registry, topic, "value", values, page.form.text("message"), file_format)
    encoded = []
    for number, record in enumerate(records, 1):
        headers, what = list(record.headers), "The key" if len(records) == 1 else f"The key of record {number}"
        try:
            key = None if record.key is None else encode_key(record.key, headers)
            what = "The value" if len(records) == 1 else f"Record {number}"
            value = None if record.value is None else encode_value(record.value, headers)
        except RegistryError:
            raise
        except SerdeError as error:
            raise Failure(f"{what} does not fit the schema, so nothing was written", str(error)) from error
        encoded.append(record._replace(key=key, value=value, headers=headers))
    return encoded


async def _send(page: Page, topic: str, records: Sequence[NewRecord]) -> list[RecordMetadata]:
    """Raises an error, which has the number of acknowledged records, unless all are acknowledged."""
    if any(is_redacted(one.key, one.value) for one in records):
        detail = f"It would store {HIDDEN} in place of a secret. Enter the secret, or copy the record with the command line."
        raise Failure("A record of Connect's config topic is redacted, so nothing was written", detail)
    deliveries: list[Delivery] = []
    errors: list[OdradekError] = []
    async with page.access.producer(UPLOAD_BYTES_MAX) as producer:
        try:
            while len(deliveries) < len(records):
                key, value, headers, time_ms, partition = records[len(deliveries)]
                try:
                    deliveries.append(producer.send(topic, value, key=key, partition=partition, headers=headers, timestamp_ms=time_ms))
                except BufferFull:
                    await producer.wait_for_buffer_space()
                if len(deliveries) % 1_000 == 0:
                    await asyncio.sleep(0)
        except OdradekError as error:
            errors.append(error)
        await producer.flush()
        written = []
        for delivery in deliveries:
            try:
                written.append(await delivery)
            except ClientError as error:
                errors.append(error)
    if errors and written:
        raise Failure(f"Only {len(written):,} of {len(records):,} records were acknowledged", str(errors[0]))
    if errors:
        raise errors[0]
    return written
