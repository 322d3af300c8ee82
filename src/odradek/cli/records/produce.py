"""`odradek produce TOPIC`: produces records from stdin or files, like kcat -P and kafka-console-producer, with more formats."""

from __future__ import annotations

import argparse
import asyncio
import os
import re
import sys
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final

from odradek.base.errors import InvalidInput
from odradek.base.process.allocator_tuning import keep_freed_memory
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import add_bootstrap_arguments, settings_for
from odradek.cli.common.cluster_registry import URL, add_registry_argument, registry_settings
from odradek.cli.common.durations import timestamp_ms
from odradek.cli.common.target_topic import find_topic
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records import BINARY_PRIMITIVES
from odradek.cli.records.record_writing import STANDARD_INPUT, RecordWriting
from odradek.config.client.producer_settings import PRODUCER_SETTINGS
from odradek.toolkit.files.record_input import CSV, FORMATS, JSON, RECORDS, format_of

if TYPE_CHECKING:
    from odradek.cli.records.schema_encoding import Encoder

# Large batches reduce the request overhead of bulk input. With its header, a batch stays below the default topic and request limits. The
# producer splits batches for a topic with a lower limit.
BATCH_BYTES: Final = 1_000_000
CODECS: Final = ("none", "gzip", "snappy", "lz4", "zstd")
_ESCAPE: Final = re.compile(r"\\(?:x[0-9a-fA-F]{2}|u[0-9a-fA-F]{4}|U[0-9a-fA-F]{8}|[0-7]{1,3}|[\\'\"abfnrtv])")


def key_delimiter_of(text: str) -> bytes:
    """An argparse type for `-K`: any text, with backslash escapes such as `\\t` and `\\x1f`."""
    try:
        delimiter = os.fsencode(_ESCAPE.sub(lambda found: found[0].encode().decode("unicode_escape"), text))
    except ValueError as error:
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid delimiter: {error}") from error
    if not delimiter:
        raise argparse.ArgumentTypeError("the delimiter is empty")
    return delimiter


FORMS: Final = ("text", "schema", *BINARY_PRIMITIVES)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.usage = "%(prog)s TOPIC [FILE...] [options]"
    parser.add_argument("topic", metavar="TOPIC", help=argparse.SUPPRESS)
    parser.add_argument("files", nargs="*", default=[STANDARD_INPUT], metavar="FILE", help=argparse.SUPPRESS)
    parser.add_argument(
        "-f",
        "--format",
        choices=FORMATS,
        metavar="FORMAT",
        help="lines, json, csv, parquet, raw, raw-lines, records (from -o json)",
    )
    keys = parser.add_mutually_exclusive_group()
    keys.add_argument("-k", "--key", metavar="KEY", help="the key of every record; -K splits it from each line")
    keys.add_argument("-K", "--key-delimiter", type=key_delimiter_of, metavar="TEXT")
    keys.add_argument("--key-from", metavar="FIELD", help="the value field to use as the key, such as customer.id")
    parser.add_argument("-H", "--header", action="append", default=[], metavar="KEY=VAL", help="added to every record; can be repeated")
    parser.add_argument("-p", "--partition", type=int, metavar="N", help="default: by the key")
    times = parser.add_mutually_exclusive_group()
    times.add_argument("--timestamp", type=timestamp_ms, metavar="TIME", help="default: now")
    times.add_argument("--time-from", metavar="FIELD", help="the value field with an ISO time or milliseconds")
    parser.add_argument("-Z", "--empty-is-null", action="store_true", help="an empty value deletes its key (a tombstone)")
    parser.add_argument("-z", "--compression", choices=CODECS, default="none")
    parser.add_argument("--records-from", metavar="FIELD", help="JSON: a nested array of records, such as features")
    parser.add_argument("--infer-types", action="store_true", help="CSV: write numbers, booleans and ISO dates, not text")
    parser.add_argument("--decimal", choices=(".", ","), metavar="MARK", help="CSV: . or , if the file is ambiguous")
    parser.add_argument("--date-order", choices=("dmy", "mdy", "ymd"), metavar="ORDER", help="CSV: dmy, mdy or ymd")
    parser.add_argument("--header-line", type=_line_number, metavar="N", help="CSV: the line with the column names; default: detected")
    parser.add_argument("--values", choices=FORMS, metavar="FORM", help="text, schema, or a Java serde such as long or double")
    parser.add_argument("--keys", choices=FORMS, metavar="FORM", help="the same; schema uses TOPIC-key")
    add_registry_argument(parser, "use the latest schema there")
    parser.add_argument("--schema", type=Path, metavar="FILE", help="register and use this .avsc, .proto or .json")
    parser.add_argument("--message", metavar="NAME", help="the message type, if a .proto has several")
    parser.add_argument("--key-message", metavar="NAME", help="the same for keys")
    parser.add_argument("--subject", metavar="NAME", help="instead of TOPIC-value")
    parser.add_argument("--schema-in-header", action="store_true", help="put the schema's id into a header")
    add_bootstrap_arguments(parser)
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a Kafka producer setting")


def _line_number(text: str) -> int:
    if not text.isdecimal() or not int(text):
        raise argparse.ArgumentTypeError(f"{text!r} is not a line number")
    return int(text)


def run(options: argparse.Namespace) -> int:
    if options.records_from is not None:
        options.format = options.format or JSON
        if options.format not in (JSON, RECORDS):
            raise CommandFailed(f"--records-from needs JSON, not --format {options.format}", code=ExitCode.WRONG_USAGE)
    options.infer_types |= bool(options.decimal or options.date_order)
    if (options.infer_types or options.header_line) and CSV not in {options.format or format_of(name) for name in options.files}:
        raise CommandFailed("the CSV options need a CSV file", help_line="add --format csv", code=ExitCode.WRONG_USAGE)
    own = settings_for(PRODUCER_SETTINGS, options)
    settings = {
        "batch.size": str(BATCH_BYTES),
        **own,
        "compression.type": options.compression,
        **parse_assignments(options.set, option="--set"),
    }
    keep_freed_memory()
    return asyncio.run(_produce(options, settings, _encoders(options)))


def _encoders(options: argparse.Namespace) -> tuple[Encoder | None, Encoder | None]:
    """Return the encoders of keys and values. A registry in the context does not enable schemas, but rejects records that lack theirs."""
    names_schema = options.schema or options.message or options.subject
    values = options.values or ("schema" if names_schema or options.registry or options.schema_in_header else None)
    keys = options.keys or ("schema" if options.key_message else None)
    if (names_schema and values != "schema") or (options.key_message and keys != "schema"):
        raise CommandFailed("--schema, --message, --key-message and --subject need the form schema", code=ExitCode.WRONG_USAGE)
    if not (keys or values or URL in registry_settings(options, None, {})):
        return None, None
    from odradek.cli.records.schema_encoding import encoder_of

    return encoder_of(options, keys, is_key=True), encoder_of(options, values, is_key=False)


async def _produce(options: argparse.Namespace, settings: dict[str, str], encoders: tuple[Encoder | None, Encoder | None]) -> int:
    from odradek.client.producer.failures import log_failure
    from odradek.client.producer.producer import Producer

    failure: CommandFailed | None = None
    async with Producer(options.bootstrap, settings, on_failure=log_failure) as producer:
        await find_topic(producer, options.topic, settings)
        writing = RecordWriting(options, producer, encoders, time.monotonic)
        try:
            await writing.run()
        except CommandFailed as error:
            # Still flush the records before the invalid one, so that the user can fix the input and send only the rest.
            failure = error
        except InvalidInput as error:
            failure = CommandFailed(str(error), help_line=error.remedy, code=ExitCode.WRONG_USAGE)
        await producer.flush()
        written, lost, reason = writing.outcome()
        if written and reason is None:
            await writing.warn_of_retention()
    if failure is not None:
        before = f"the preceding input was written: {written:,} record{'s' * (written != 1)}" if written else None
        raise CommandFailed(failure.what, why=failure.why or before, help_line=failure.help_line, code=failure.code)
    if sys.stderr.isatty():
        print(f"{written:,} record{'s' * (written != 1)} written to {options.topic}", file=sys.stderr)
    if reason is not None:
        code = ExitCode.PARTLY_DONE if written else ExitCode.REFUSED
        raise CommandFailed(f"{lost:,} of {written + lost:,} records were not written: {reason}", code=code)
    return ExitCode.DONE
