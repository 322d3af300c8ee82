"""The settings common to all connectors, with Kafka's names and defaults (`ConnectorConfig.java` and its two subclasses).

A setting that falls back to the worker's value defaults to None.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Final, final

from odradek.base.java.regex import compile_pattern, compile_subscription
from odradek.config.setting import Importance
from odradek.config.validators import NonEmptyText
from odradek.config.value_text import SettingType, invalid_value
from odradek.connect.plugin.settings import definitions_of, problems_of, setting

LOW: Final = Importance.LOW
HIGH: Final = Importance.HIGH
COMMON: Final = "Common"
TRANSFORMS: Final = "Transforms"
PREDICATES: Final = "Predicates"
ERRORS: Final = "Error Handling"
TOPIC_CREATION: Final = "Topic Creation"
EXACTLY_ONCE: Final = "Exactly Once Support"
OFFSETS: Final = "offsets.topic"

ISOLATIONS: Final = ("thread", "process")
LETTERS_TOPIC: Final = "errors.deadletterqueue.topic.name"


@final
class _RegularExpression:
    """Validates a regular expression, which may be empty."""

    def complaint(self, name: str, value: object) -> str | None:
        try:
            compile_subscription(str(value))
        except re.error as error:
            return invalid_value(name, value, f"Invalid regular expression: {error}")
        return None

    def __str__(self) -> str:
        return "valid regex"


@dataclass(frozen=True, kw_only=True)
class ConnectorSettings:
    """The settings shared by sinks and sources."""

    name: str = setting("Globally unique name to use for this connector.", validator=NonEmptyText(), group=COMMON)
    connector_class: str = setting("Name or alias of the class for this connector.", group=COMMON)
    tasks_max: int = setting("Maximum number of tasks to use for this connector.", default=1, minimum=1, importance=HIGH, group=COMMON)
    tasks_max_enforce: bool = setting(
        "Fail if the connector generates more tasks than tasks.max.", default=True, importance=LOW, group=COMMON
    )
    # This setting and the next are Odradek extensions. Kafka runs all tasks as threads of the worker process.
    tasks_isolation: str | None = setting(
        "Run each task in a thread or a process. If the worker does not set it either, third-party and owned connectors get processes.",
        default=None, one_of=ISOLATIONS, importance=LOW, group=COMMON,
    )  # fmt: skip
    tasks_memory_max_bytes: int = setting(
        "The memory limit of a task in a separate process, on Linux.", default=1 << 30, minimum=64 << 20, type_=SettingType.LONG,
        importance=LOW, group=COMMON,
    )  # fmt: skip
    key_converter: str | None = setting(
        "The converter for record keys; the worker's if unset.", default=None, importance=LOW, type_=SettingType.CLASS, group=COMMON
    )
    value_converter: str | None = setting(
        "The converter for record values; the worker's if unset.", default=None, importance=LOW, type_=SettingType.CLASS, group=COMMON
    )
    header_converter: str | None = setting(
        "The converter for header values; the worker's if unset.", default=None, importance=LOW, type_=SettingType.CLASS, group=COMMON
    )
    transforms: tuple[str, ...] = setting(
        "Aliases for the transformations to be applied to records.", default=(), importance=LOW, group=TRANSFORMS
    )
    predicates: tuple[str, ...] = setting(
        "Aliases for the predicates used by transformations.", default=(), importance=LOW, group=PREDICATES
    )
    config_action_reload: str = setting(
        "What to do when a config provider's value expires. As in Kafka, the values of the built-in providers never expire.",
        default="restart",
        one_of=("none", "restart"),
        importance=LOW,
        group=COMMON,
    )
    errors_retry_timeout: int = setting(
        "How long to retry a failed operation, in milliseconds; 0 disables retries, and -1 retries forever.",
        default=0, type_=SettingType.LONG, group=ERRORS,
    )  # fmt: skip
    errors_retry_delay_max_ms: int = setting(
        "The maximum delay between retries, in milliseconds.", default=60_000, type_=SettingType.LONG, group=ERRORS
    )
    errors_tolerance: str = setting(
        "Whether a failed record fails the task (none) or is skipped (all).",
        default="none",
        one_of=("none", "all"),
        group=ERRORS,
    )
    errors_log_enable: bool = setting("Log every failed operation, including tolerated ones.", default=False, group=ERRORS)
    errors_log_include_messages: bool = setting(
        "Include the failed record's topic, partition and offset in the log.", default=False, group=ERRORS
    )
    # An Odradek extension. Kafka leaves a failed task stopped until a user restarts it.
    restart_delay_ms: int = setting(
        "The delay before a failed task restarts, in milliseconds; it doubles each time. 0 disables automatic restarts.",
        default=1_000, minimum=0, type_=SettingType.LONG, importance=LOW, group=ERRORS,
    )  # fmt: skip
    restart_delay_max_ms: int = setting(
        "The maximum delay before a failed task restarts.", default=300_000, minimum=0, type_=SettingType.LONG, importance=LOW,
        group=ERRORS,
    )  # fmt: skip


@final
@dataclass(frozen=True, kw_only=True)
class SinkSettings(ConnectorSettings):
    """The settings common to all sinks."""

    topics: tuple[str, ...] = setting("List of topics to consume, separated by commas.", default=(), importance=HIGH, group=COMMON)
    topics_regex: str = setting(
        "A regular expression for the topics to consume. It must match the whole name.",
        default="",
        importance=HIGH,
        validator=_RegularExpression(),
        group=COMMON,
    )
    skip_deleted_records: bool = setting(
        "Whether to continue at the log start offset when records were deleted before the sink read them. Otherwise the task fails.",
        default=False,
        group=ERRORS,
    )
    letters_topic: str = setting(
        "The dead letter queue (DLQ) topic for failed records; none if empty.", name=LETTERS_TOPIC, default="", group=ERRORS
    )
    letters_replicas: int = setting(
        "The replication factor of the DLQ topic, if it is created.", name="errors.deadletterqueue.topic.replication.factor", default=3,
        type_=SettingType.SHORT, group=ERRORS,
    )  # fmt: skip
    letters_have_context: bool = setting(
        "Add headers with the error context to DLQ records.",
        name="errors.deadletterqueue.context.headers.enable",
        default=False,
        group=ERRORS,
    )


@final
@dataclass(frozen=True, kw_only=True)
class SourceSettings(ConnectorSettings):
    """The settings common to all sources."""

    topic_creation_groups: tuple[str, ...] = setting(
        "The names of groups of topics that share creation settings.", default=(), importance=LOW, group=TOPIC_CREATION
    )
    exactly_once_support: str = setting(
        "Whether the connector must support exactly-once delivery.", default="requested", one_of=("REQUIRED", "REQUESTED"),
        group=EXACTLY_ONCE,
    )  # fmt: skip
    transaction_boundary: str = setting(
        "When to commit transactions.", default="poll", one_of=("INTERVAL", "POLL", "CONNECTOR"), group=EXACTLY_ONCE
    )
    transaction_boundary_interval_ms: int | None = setting(
        "The commit interval for transaction.boundary=interval.", default=None, type_=SettingType.LONG, importance=LOW, group=EXACTLY_ONCE
    )
    offsets_storage_topic: str | None = setting(
        "A dedicated topic for this connector's offsets.", default=None, importance=LOW, group=OFFSETS
    )


def problems_in(config: Mapping[str, str], *, is_sink: bool) -> dict[str, str]:
    """Return the validation errors in the common settings, by setting name."""
    problems = problems_of(definitions_of(SinkSettings if is_sink else SourceSettings), config)
    if not is_sink:
        return problems
    topics, pattern = config.get("topics", "").strip(), config.get("topics.regex", "").strip()
    letters = config.get(LETTERS_TOPIC, "").strip()
    if topics and pattern:
        problems["topics.regex"] = "topics and topics.regex are mutually exclusive options, but both are set."
    elif not topics and not pattern:
        problems["topics"] = "Must configure one of topics or topics.regex"
    elif (
        letters
        and "topics.regex" not in problems
        and (letters in re.split(r"\s*,\s*", topics) or compile_pattern(pattern or "(?!)").fullmatch(letters))
    ):
        problems[LETTERS_TOPIC] = (
            f"The DLQ topic '{letters}' may not be included in the list of topics "
            f"('{f'topics=[{topics}]' if topics else f'topics.regex={pattern}'}') consumed by the connector"
        )
    return problems
