"""The generated page of settings: each has one row that can be linked to, and what the page says of a change is what the node does."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from odradek.base.errors import SettingError
from odradek.cli.node.properties import up_properties
from odradek.config.broker.dynamic import NOTHING, check_broker_change
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.client_metrics.table import CLIENT_METRICS_SETTINGS
from odradek.config.group.table import GROUP_SETTINGS
from odradek.config.topic.table import TOPIC_SETTINGS
from tools.generate_settings import settings_text

ANCHOR = re.compile(r'<a id="([^"]+)"></a>')


STATIC = load_broker_settings(up_properties(host=None, port=None, data=Path("/data"), file={}, assignments={}))


def row_of(anchor: str) -> list[str]:
    """The cells of the row of one setting."""
    (line,) = [line for line in settings_text().splitlines() if f'<a id="{anchor}"></a>' in line]
    return [cell.strip() for cell in re.split(r"(?<!\\)\|", line)[1:-1]]


def test_every_setting_has_one_row() -> None:
    anchors = ANCHOR.findall(settings_text())

    assert len(anchors) == len(set(anchors))
    assert set(anchors) >= {
        *BROKER_SETTINGS,
        *(f"topic-{name}" for name in TOPIC_SETTINGS),
        *(f"group-{name}" for name in GROUP_SETTINGS),
        *(f"client-metrics-{name}" for name in CLIENT_METRICS_SETTINGS),
    }


def test_rows_of_a_table_are_in_alphabetical_order() -> None:
    tables = [ANCHOR.findall(chapter) for chapter in settings_text().split("\n## ")]

    assert [table for table in tables if table != sorted(table)] == []


def test_every_link_leads_to_a_row_or_a_heading() -> None:
    text = settings_text()
    headings = [re.sub(r"[^a-z0-9-]", "", heading.lower().replace(" ", "-")) for heading in re.findall(r"^## (.+)$", text, re.MULTILINE)]

    assert set(re.findall(r"\]\(#([^)]+)\)", text)) <= {*ANCHOR.findall(text), *headings}


@pytest.mark.parametrize(("name", "text"), [("log.retention.ms", "1000"), ("max.connections", "10"), ("log.cleaner.threads", "2")])
def test_setting_that_changes_while_running_is_taken_by_a_running_node(name: str, text: str) -> None:
    check_broker_change(STATIC, STATIC, {name: text}, NOTHING, is_per_broker=False)

    assert row_of(name)[4] == "yes"


@pytest.mark.parametrize(("name", "text"), [("num.partitions", "2"), ("listeners", "PLAINTEXT://:1"), ("log.dirs", "/elsewhere")])
def test_setting_that_does_not_change_while_running_is_refused_by_a_running_node(name: str, text: str) -> None:
    with pytest.raises(SettingError):
        check_broker_change(STATIC, STATIC, {name: text}, NOTHING, is_per_broker=True)

    assert row_of(name)[4] == "no"


@pytest.mark.parametrize(
    ("anchor", "cells"),
    [
        ("log.segment.bytes", ["int", "`1073741824` (1 GiB)", "from 1048576"]),
        ("topic-retention.ms", ["long", "`604800000` (7 days)", "from -1"]),
        ("max.connections", ["int", "`2147483647` (no limit)", "from 0"]),
        ("node.id", ["int", "required", "from 0"]),
    ],
)
def test_row_says_type_default_and_range(anchor: str, cells: list[str]) -> None:
    assert row_of(anchor)[1:4] == cells
