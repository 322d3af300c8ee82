"""The settings tables against the facts of Apache Kafka 4.4.0, row by row, in both directions."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

import pytest

from odradek.config.broker.settings_file import OWN_PREFIX
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.client_metrics.table import CLIENT_METRICS_SETTINGS
from odradek.config.group.table import GROUP_SETTINGS
from odradek.config.setting import DynamicScope, Effect, Setting
from odradek.config.topic.table import TOPIC_SETTINGS
from tests.config.changed_defaults import CHANGED_DEFAULTS, with_our_default

TABLES: Mapping[str, Mapping[str, Setting[object]]] = {
    "broker": BROKER_SETTINGS,
    "topic": TOPIC_SETTINGS,
    "group": GROUP_SETTINGS,
    "client-metrics": CLIENT_METRICS_SETTINGS,
}
# Features that Kafka lacks. They are internal, so that DescribeConfigs matches Kafka's.
BEYOND_KAFKA = ("confluent.", "share.redelivery.backoff.", "write.caching")


def facts() -> list[list[str]]:
    lines = (Path(__file__).parent / "kafka_settings.tsv").read_text().splitlines()
    return [with_our_default(line.split("\t")) for line in lines if not line.startswith("#")]


def row_of(table: str, setting: Setting[object]) -> list[str]:
    """A row in the notation of the facts."""
    default = "!" if setting.is_required else "-" if setting.default is None else f"={setting.default_text}"
    is_dynamic = table == "broker" and setting.scope is not DynamicScope.READ_ONLY
    return [
        table,
        setting.name,
        setting.type.name,
        default,
        setting.importance.name,
        setting.scope.value if is_dynamic else "-",
        "internal" if setting.is_internal else "-",
        setting.allowed or "-",
    ]


def test_every_row_says_what_kafka_says_and_none_is_missing_or_invented() -> None:
    ours = [
        row_of(table, setting)
        for table, rows in TABLES.items()
        for setting in rows.values()
        if not setting.name.startswith(OWN_PREFIX) and not (setting.name.startswith(BEYOND_KAFKA) and setting.is_internal)
    ]

    assert sorted(ours) == sorted(facts())


@pytest.mark.parametrize("table", TABLES)
def test_tables_are_in_alphabetical_order(table: str) -> None:
    assert list(TABLES[table]) == sorted(TABLES[table])


@pytest.mark.parametrize("setting", [setting for rows in TABLES.values() for setting in rows.values()], ids=lambda setting: setting.name)
def test_default_of_a_setting_is_allowed_and_survives_being_written_and_read(setting: Setting[object]) -> None:
    text = setting.default_text
    if text is None:
        return

    assert setting.parse(text) == setting.default


@pytest.mark.parametrize("setting", [setting for rows in TABLES.values() for setting in rows.values()], ids=lambda setting: setting.name)
def test_setting_is_described_by_one_short_sentence(setting: Setting[object]) -> None:
    assert re.fullmatch(r"[A-Z].{10,180}\.", setting.doc), setting.doc


def test_settings_that_guard_something_are_refused_rather_than_ignored() -> None:
    refused = {name for name, setting in BROKER_SETTINGS.items() if setting.effect is Effect.REFUSED}

    assert {"create.topic.policy.class.name", "client.quota.callback.class"} <= refused


def test_secrets_are_known_by_their_type() -> None:
    assert BROKER_SETTINGS["ssl.key.password"].is_sensitive
    assert not BROKER_SETTINGS["ssl.keystore.location"].is_sensitive


@pytest.mark.parametrize("name", CHANGED_DEFAULTS)
def test_changed_default_is_listed_for_users(name):
    page = (Path(__file__).parents[2] / "COMPATIBILITY.md").read_text()

    assert f"`{name}" in page.partition("## Changed defaults")[2].partition("\n## ")[0]
