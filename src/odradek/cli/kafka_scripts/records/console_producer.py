"""`kafka-console-producer`: produces one record per line of stdin (`ConsoleProducer`)."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Mapping
from typing import Final

from odradek.base.errors import OdradekError
from odradek.cli.kafka_scripts.common.client_properties import pairs, properties_of, renamed
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, known_settings, properties_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.records.line_reader import LineReader
from odradek.cli.kafka_scripts.script import FAILED, Script

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--topic TOPIC  the topic
--command-config FILE  producer settings
--command-property NAME=VALUE  a producer setting; can be repeated
--sync  wait for each record before the next one is read
--compression-codec [CODEC]  none, gzip (without a value), snappy, lz4 or zstd

--reader-property NAME=VALUE  how lines are read; can be repeated:
    parse.key=true, key.separator (a tab), parse.headers=true, headers.delimiter (a tab),
    headers.separator (,), headers.key.separator (:), null.marker, ignore.error=true
--reader-config FILE  read them from a file
--line-reader CLASS  only Kafka's own LineMessageReader

--request-required-acks ACKS  acks
--timeout N  linger.ms
--batch-size N  batch.size
--max-block-ms N  max.block.ms
--max-memory-bytes N  buffer.memory
--message-send-max-retries N  retries
--metadata-expiry-ms N  metadata.max.age.ms
--request-timeout-ms N  request.timeout.ms
--retry-backoff-ms N  retry.backoff.ms
--socket-buffer-size N  send.buffer.bytes

Deprecated, but supported:
--max-partition-memory-bytes N  --batch-size
--producer-property NAME=VALUE  --command-property
--producer.config FILE  --command-config
--property NAME=VALUE  --reader-property
""")
_SETTING_BY_OPTION: Final[Mapping[str, str]] = {
    "request-required-acks": "acks",
    "timeout": "linger.ms",
    "max-partition-memory-bytes": "batch.size",
    "batch-size": "batch.size",
    "max-block-ms": "max.block.ms",
    "max-memory-bytes": "buffer.memory",
    "message-send-max-retries": "retries",
    "metadata-expiry-ms": "metadata.max.age.ms",
    "request-timeout-ms": "request.timeout.ms",
    "retry-backoff-ms": "retry.backoff.ms",
    "socket-buffer-size": "send.buffer.bytes",
}
LINE_READER: Final = "LineMessageReader"
# The number of pending deliveries at which they are checked for failures.
STRIDE: Final = 1_000


def run(options: Options) -> int:
    options.require("topic")
    bootstrap = checked_bootstrap(options)
    if (options.value("line-reader") or LINE_READER).rpartition(".")[2] != LINE_READER:
        raise OptionMistake(f"{options.value('line-reader')} is a Java class", f"only {LINE_READER} is supported")
    reader_properties = {
        **properties_in(options.value("reader-config")),
        **pairs(options.values(renamed(options, ("reader-property", "property")))),
    }
    settings = producer_settings(options)
    try:
        return asyncio.run(_produce(options, bootstrap, settings, LineReader(reader_properties)))
    except OdradekError as error:
        print(f"error: {error}", file=sys.stderr)
        return FAILED


def checked_bootstrap(options: Options) -> str:
    """Return `--bootstrap-server`, requiring a port for each host. Raises OptionMistake."""
    bootstrap = options.value(BOOTSTRAP)
    if not bootstrap:
        raise OptionMistake("Error while validating the bootstrap address", "--bootstrap-server is missing")
    if not all(part.rpartition(":")[2].isdecimal() and ":" in part for part in bootstrap.split(",")):
        raise OptionMistake("Please provide valid host:port like host1:9091,host2:9092")
    return bootstrap


def producer_settings(options: Options) -> dict[str, str]:
    """Return the producer settings. Raises OptionMistake."""
    given = properties_of(options, ("command-config", "producer.config"), ("command-property", "producer-property"))
    named = {setting: str(options.value(name)) for name, setting in _SETTING_BY_OPTION.items() if options.has(name)}
    codec = options.value("compression-codec") or "gzip" if options.has("compression-codec") else None
    return {**given, **named, **({} if codec is None else {"compression.type": codec})}


async def _produce(options: Options, bootstrap: str, settings: Mapping[str, str], reader: LineReader) -> int:
    from odradek.client.producer.delivery import Delivery
    from odradek.client.producer.failures import log_failure
    from odradek.client.producer.producer import BufferFull, Producer
    from odradek.config.client.producer_settings import PRODUCER_SETTINGS

    topic = options.value("topic") or ""
    under_way: list[Delivery] = []
    failures = 0

    def settle() -> None:
        nonlocal failures, under_way
        for one in under_way:
            if one.is_done and one.error is not None:
                failures += 1
                print(f"error: a record was not written to {topic}: {one.error}", file=sys.stderr)
        under_way = [one for one in under_way if not one.is_done]

    ours = {name: value for name, value in settings.items() if name not in ("key.serializer", "value.serializer")}
    async with Producer(
        bootstrap, {"client.id": "console-producer", **known_settings(ours, PRODUCER_SETTINGS)}, on_failure=log_failure
    ) as producer:
        if sys.stdin.isatty():
            print("type one record per line; Ctrl-D to finish", file=sys.stderr)
        lines = iter(sys.stdin.buffer.readline, b"")
        records = reader.records(lines)
        # Read in a thread, so that earlier records are sent while waiting for input.
        while (record := await asyncio.to_thread(next, records, None)) is not None:
            while True:
                try:
                    delivery = producer.send(topic, record.value, key=record.key, headers=record.headers)
                    break
                except BufferFull:
                    await producer.wait_for_buffer_space()
            if options.has("sync"):
                await delivery
            under_way.append(delivery)
            if len(under_way) >= STRIDE:
                await asyncio.sleep(0)
                settle()
        await producer.flush()
    settle()
    return FAILED if failures else 0


SCRIPT: Final = Script(
    name="kafka-console-producer",
    summary="Writes a record for each line of standard input.",
    options=OPTIONS,
    examples=(
        "kafka-console-producer --bootstrap-server 127.0.0.1:9092 --topic orders < orders.txt",
        "kafka-console-producer --bootstrap-server 127.0.0.1:9092 --topic orders --reader-property parse.key=true",
    ),
    run=run,
)
