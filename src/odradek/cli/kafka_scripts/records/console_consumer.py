"""`kafka-console-consumer`: prints the records of topics (`ConsoleConsumer`)."""

from __future__ import annotations

import asyncio
import os
import random
import signal
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import OdradekError
from odradek.cli.kafka_scripts.common.client_properties import pairs, renamed
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, known_settings, properties_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.cli.output.binary_stdout import write_stdout

if TYPE_CHECKING:
    from odradek.client.consumer.consumer import Consumer
    from odradek.client.consumer.core.fetched_part import ConsumerRecord

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--topic TOPIC  the topic
--include PATTERN  or every topic that this regular expression matches
--from-beginning  start at the earliest offset
--max-messages N  exit after N records
--timeout-ms N  exit after N ms without a record
--partition N  only this partition of the topic
--offset OFFSET  where to start: an offset, earliest or latest
--group ID  join this consumer group and commit offsets
--isolation-level LEVEL  read_committed (default) or read_uncommitted
--command-config FILE  consumer settings
--command-property NAME=VALUE  a consumer setting; can be repeated

--formatter-property NAME=VALUE  which fields to print; can be repeated:
    print.timestamp, print.partition, print.offset, print.headers, print.key, print.value (each true or false),
    key.separator (a tab), line.separator, headers.separator (,), null.literal (null), headers.deserializer
--formatter-config FILE  read them from a file
--key-deserializer CLASS  one of Kafka's own, such as LongDeserializer
--value-deserializer CLASS  the same for the value
--formatter CLASS  only Kafka's DefaultMessageFormatter
--skip-message-on-error  skip records that cannot be printed
--enable-systest-events  print shutdown_complete at the end

Deprecated, but supported:
--consumer-property NAME=VALUE  --command-property
--consumer.config FILE  --command-config
--property NAME=VALUE  --formatter-property
""")
FORMATTER: Final = "DefaultMessageFormatter"
GROUP_ID: Final = "group.id"
RESET: Final = "auto.offset.reset"
EARLIEST: Final = "earliest"
LATEST: Final = "latest"
GROUPS_MAX: Final = 100_000
# The exit code that a shell reports for SIGTERM.
TERMINATED: Final = 143
RECORDS_AT_ONCE_MAX: Final = 500


def run(options: Options) -> int:
    check(options)
    return asyncio.run(_consume(options, consumer_settings(options), first_offset(options), _Printing(options)))


def check(options: Options) -> None:
    """Raise OptionMistake if options are missing or conflict."""
    if len(options.given(("topic", "include"))) != 1:
        raise OptionMistake("Exactly one of the following arguments is required: [topic], [include]")
    if options.has("partition"):
        if not options.has("topic"):
            raise OptionMistake("The topic is required when partition is specified.")
        if options.has("from-beginning") and options.has("offset"):
            raise OptionMistake("Options from-beginning and offset cannot be specified together.")
    elif options.has("offset"):
        raise OptionMistake("The partition is required when offset is specified.")
    options.require(BOOTSTRAP)


def consumer_settings(options: Options) -> dict[str, str]:
    """Return the consumer settings. Raises OptionMistake if the options conflict."""
    file = properties_in(options.value(renamed(options, ("command-config", "consumer.config"))))
    single = pairs(options.values(renamed(options, ("command-property", "consumer-property"))))
    groups = dict.fromkeys(group for group in (options.value("group"), file.get(GROUP_ID), single.get(GROUP_ID)) if group is not None)
    if len(groups) > 1:
        listed = ", ".join(f"'{group}'" for group in groups)
        raise OptionMistake(
            "The group ids provided in different places (directly using '--group', via '--consumer-property', or via '--consumer.config') "
            f"do not match. Detected group ids: {listed}"
        )
    if groups and options.has("partition"):
        raise OptionMistake("Options group and partition cannot be specified together.")
    settings = {**file, **single}
    if options.has("from-beginning") and settings.get(RESET, EARLIEST) != EARLIEST:
        raise OptionMistake(f"Can't simultaneously specify --from-beginning and '{RESET}={settings[RESET]}', please remove one option")
    settings.setdefault(RESET, EARLIEST if options.has("from-beginning") else LATEST)
    if options.has("isolation-level"):
        settings["isolation.level"] = options.value("isolation-level") or ""
    if not groups and not options.has("partition"):
        # No consumer will resume this generated group, so do not commit offsets.
        settings.setdefault("enable.auto.commit", "false")
        settings[GROUP_ID] = f"console-consumer-{random.randrange(GROUPS_MAX)}"
    for group in groups:
        settings[GROUP_ID] = group
    return settings


def first_offset(options: Options) -> int | str:
    """Return the start offset for `--partition`. Raises OptionMistake."""
    text = options.value("offset")
    if text is None:
        return EARLIEST if options.has("from-beginning") else LATEST
    if text.lower() in (EARLIEST, LATEST):
        return text.lower()
    if not text.isascii() or not text.isdecimal():
        raise OptionMistake(
            f"The provided offset value '{text}' is incorrect. Valid values are 'earliest', 'latest', or a non-negative long."
        )
    return int(text)


def formatter_properties(options: Options) -> dict[str, str]:
    """Return the formatter's properties. Raises OptionMistake."""
    if (options.value("formatter") or FORMATTER).rpartition(".")[2] != FORMATTER:
        raise OptionMistake(f"{options.value('formatter')} is a Java class", f"only {FORMATTER} is supported")
    named = {f"{part}.deserializer": options.value(f"{part}-deserializer") for part in ("key", "value")}
    return {
        **properties_in(options.value("formatter-config")),
        **{name: value for name, value in named.items() if value},
        **pairs(options.values(renamed(options, ("formatter-property", "property")))),
    }


async def _consume(options: Options, settings: Mapping[str, str], offset: int | str, printing: _Printing) -> int:
    from odradek.client.consumer.consumer import Consumer
    from odradek.config.client.consumer_settings import CONSUMER_SETTINGS

    running = asyncio.current_task()
    assert running is not None
    # On SIGTERM, leave the group and print the record count.
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, running.cancel, TERMINATED)
    ours = {name: value for name, value in settings.items() if name not in ("key.deserializer", "value.deserializer")}
    code = 0
    try:
        async with Consumer(
            options.value(BOOTSTRAP), {"client.id": "console-consumer", **known_settings(ours, CONSUMER_SETTINGS)}
        ) as consumer:
            await _choose_records(consumer, options, offset)
            if not await printing.run(consumer):
                return FAILED
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        print("Unable to write to standard out, closing consumer.", file=sys.stderr)
    except asyncio.CancelledError as ended:
        if ended.args != (TERMINATED,):
            raise
        code = TERMINATED
    except OdradekError as error:
        print(f"error: {error}", file=sys.stderr)
        code = FAILED
    finally:
        print(f"Processed a total of {printing.count} messages", file=sys.stderr)
    if options.has("enable-systest-events"):
        print("shutdown_complete")
    return code


async def _choose_records(consumer: Consumer, options: Options, offset: int | str) -> None:
    from odradek.base.identifiers import TopicPartition
    from odradek.cli.kafka_scripts.common.topic_filter import topic_expression

    topic, partition = options.value("topic") or "", options.number("partition")
    if partition is None:
        await consumer.subscribe(topic or topic_expression(options.value("include") or ""))
        return
    read = TopicPartition(topic, partition)
    await consumer.assign([read])
    if isinstance(offset, int):
        consumer.seek(read, offset)
    else:
        await (consumer.seek_to_beginning if offset == EARLIEST else consumer.seek_to_end)([read])


@final
class _Printing:
    """Prints and counts the consumed records."""

    def __init__(self, options: Options) -> None:
        """Raises OptionMistake if the formatter options are invalid."""
        from odradek.cli.kafka_scripts.records.message_formatter import MessageFormatter

        self.count = 0
        self._formatter = MessageFormatter(formatter_properties(options))
        self._is_skipping = options.has("skip-message-on-error")
        self._count_max, timeout_ms = optional_limit(options, "max-messages"), optional_limit(options, "timeout-ms")
        self._timeout_s = None if timeout_ms is None else timeout_ms / 1_000

    async def run(self, consumer: Consumer) -> bool:
        """Print records until the limit or the timeout is reached. Returns False if an unprintable record ended the run."""
        while self._count_max is None or self.count < self._count_max:
            wanted = None if self._count_max is None else min(self._count_max - self.count, RECORDS_AT_ONCE_MAX)
            records = await consumer.get_many(wanted, timeout_s=self._timeout_s)
            if not records:
                break
            failed = next((index for index, record in enumerate(records) if not self._is_printed(record)), None)
            sys.stdout.buffer.flush()
            if failed is not None:
                from odradek.cli.common.rewind import rewind

                rewind(consumer, records[failed:])
                return False
        return True

    def _is_printed(self, record: ConsumerRecord) -> bool:
        """Print a record or its formatting error, and return whether to continue."""
        self.count += 1
        try:
            write_stdout(self._formatter.line(record))
        except ValueError as error:
            print(f"error: the record at {record.offset} of {record.topic}-{record.partition}: {error}", file=sys.stderr)
            return self._is_skipping
        return True


def optional_limit(options: Options, name: str) -> int | None:
    """Return a limit, or None if the option is absent or negative."""
    number = options.number(name)
    return None if number is None or number < 0 else number


SCRIPT: Final = Script(
    name="kafka-console-consumer",
    summary="Prints the records of a topic.",
    options=OPTIONS,
    examples=(
        "kafka-console-consumer --bootstrap-server 127.0.0.1:9092 --topic orders --from-beginning --max-messages 10",
        "kafka-console-consumer --bootstrap-server 127.0.0.1:9092 --topic orders --formatter-property print.key=true",
    ),
    run=run,
)
