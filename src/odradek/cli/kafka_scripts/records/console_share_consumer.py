"""`kafka-console-share-consumer`: prints the records of a topic as a member of a share group (`ConsoleShareConsumer`)."""

from __future__ import annotations

import asyncio
import os
import signal
import sys
from collections.abc import Mapping
from typing import TYPE_CHECKING, Final, final

from odradek.base.errors import OdradekError
from odradek.cli.kafka_scripts.common.client_properties import pairs, renamed
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, known_settings, properties_in
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.records.console_consumer import (
    GROUP_ID,
    RECORDS_AT_ONCE_MAX,
    TERMINATED,
    formatter_properties,
    optional_limit,
)
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.cli.output.binary_stdout import write_stdout

if TYPE_CHECKING:
    from odradek.client.share.consumer import ShareConsumer

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--topic TOPIC  the topic
--group ID  the share group; default: console-share-consumer
--max-messages N  exit after this many records
--timeout-ms N  exit when no record has arrived for this long
--release  release the records instead of accepting them
--reject  reject the records instead of accepting them
--reject-message-on-error  reject a record that cannot be printed, and continue
--command-config FILE  settings of the consumer
--command-property NAME=VALUE  one setting; can be repeated

--formatter-property NAME=VALUE  as in kafka-console-consumer, and print.delivery; can be repeated
--formatter-config FILE  a file of these
--key-deserializer CLASS  one of Kafka's own, such as LongDeserializer
--value-deserializer CLASS  the same for the value
--formatter CLASS  only Kafka's DefaultMessageFormatter
--enable-systest-events  print shutdown_complete at the end

Deprecated, and served:
--consumer-property NAME=VALUE  --command-property
--consumer-config FILE  --command-config
--property NAME=VALUE  --formatter-property
""")
DEFAULT_NAME: Final = "console-share-consumer"
_IGNORED: Final = ("key.deserializer", "value.deserializer", "share.acknowledgement.mode")


def run(options: Options) -> int:
    if not options.has("topic"):
        raise OptionMistake("--topic is a required argument")
    options.require(BOOTSTRAP)
    if options.has("reject") and options.has("release"):
        raise OptionMistake("At most one of --reject and --release may be specified.")
    return asyncio.run(_consume(options, _settings(options), _Printing(options)))


def _settings(options: Options) -> dict[str, str]:
    file = properties_in(options.value(renamed(options, ("command-config", "consumer-config"))))
    single = pairs(options.values(renamed(options, ("command-property", "consumer-property"))))
    groups = dict.fromkeys(group for group in (options.value("group"), file.get(GROUP_ID), single.get(GROUP_ID)) if group is not None)
    if len(groups) > 1:
        listed = ", ".join(f"'{group}'" for group in groups)
        raise OptionMistake(
            "The group ids provided in different places (directly using '--group', via '--consumer-property', or via '--consumer-config') "
            f"do not match. Detected group ids: {listed}"
        )
    settings = {"client.id": DEFAULT_NAME, **file, **single, GROUP_ID: next(iter(groups), DEFAULT_NAME)}
    return {name: value for name, value in settings.items() if name not in _IGNORED}


async def _consume(options: Options, settings: Mapping[str, str], printing: _Printing) -> int:
    from odradek.client.share.consumer import ShareConsumer
    from odradek.config.client.share_consumer_settings import SHARE_CONSUMER_SETTINGS

    running = asyncio.current_task()
    assert running is not None
    # On SIGTERM, leave the group and print the record count.
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, running.cancel, TERMINATED)
    try:
        async with ShareConsumer(options.value(BOOTSTRAP), known_settings(settings, SHARE_CONSUMER_SETTINGS)) as consumer:
            await consumer.subscribe(options.value("topic") or "")
            code = await printing.run(consumer)
            await consumer.commit()
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        print("Unable to write to standard out, closing consumer.", file=sys.stderr)
        code = 0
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


@final
class _Printing:
    """Prints, counts and acknowledges the records."""

    def __init__(self, options: Options) -> None:
        """Raises OptionMistake if the formatter options are invalid."""
        from odradek.cli.kafka_scripts.records.message_formatter import MessageFormatter

        self.count = 0
        self._options = options
        self._formatter = MessageFormatter(formatter_properties(options))
        self._count_max, timeout_ms = optional_limit(options, "max-messages"), optional_limit(options, "timeout-ms")
        self._timeout_s = None if timeout_ms is None else timeout_ms / 1_000

    async def run(self, consumer: ShareConsumer) -> int:
        """Print records until the limit or the timeout is reached, and return the exit code."""
        from odradek.client.share.core.locks import AcknowledgeType
        from odradek.client.share.record import mark_seen

        chosen = next((name for name in ("reject", "release") if self._options.has(name)), "accept")
        while self._count_max is None or self.count < self._count_max:
            wanted = None if self._count_max is None else min(self._count_max - self.count, RECORDS_AT_ONCE_MAX)
            records = await consumer.poll(wanted, timeout_s=self._timeout_s)
            if not records:
                break
            # If the command ends early, only the records that it has printed or failed to format use up a delivery.
            mark_seen(records, is_seen=False)
            for record in records:
                self.count += 1
                try:
                    line = self._formatter.line(record, record.delivery_count)
                except ValueError as error:
                    mark_seen([record])
                    print(f"error: the record at {record.offset} of {record.topic}-{record.partition}: {error}", file=sys.stderr)
                    if not self._options.has("reject-message-on-error"):
                        return FAILED
                    consumer.acknowledge(record, AcknowledgeType.REJECT)
                    continue
                write_stdout(line)
                sys.stdout.buffer.flush()
                mark_seen([record])
                consumer.acknowledge(record, AcknowledgeType[chosen.upper()])
        return 0


SCRIPT: Final = Script(
    name="kafka-console-share-consumer",
    summary="Prints the records of a topic as a member of a share group.",
    options=OPTIONS,
    examples=(
        "kafka-console-share-consumer --bootstrap-server 127.0.0.1:9092 --topic jobs --group workers",
        "kafka-console-share-consumer --bootstrap-server 127.0.0.1:9092 --topic jobs --release --max-messages 1",
    ),
    run=run,
)
