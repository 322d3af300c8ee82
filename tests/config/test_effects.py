"""Every setting acts, or a notice at the start says that it does not.

A row that acts is read by code (`settings_readers` finds it); one that is inert is named by the notice of a start when somebody gives it.
Settings that topics inherit are read through `topic_log_configuration`.
"""

from __future__ import annotations

import re
from functools import cache

import pytest

from odradek.base.errors import SettingError
from odradek.config.broker.listener_overrides import OF_EACH_LISTENER
from odradek.config.broker.settings_file import start_notice
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.group.table import _BOUNDS, GROUP_SETTINGS
from odradek.config.setting import Effect, Setting
from odradek.config.settings import Settings
from odradek.config.topic.table import TOPIC_SETTINGS
from odradek.config.value_text import SettingType
from odradek.coordinator.group.settings import GroupSettings
from tests.config.settings_readers import SOURCE, readings

# What stands for a decision of the operator that the node checks at its start and then has no more use for.
DECLARATIONS = {"broker.id", "controller.quorum.bootstrap.servers"}
# Broker settings that topics inherit, with the topic's setting.
INHERITED = {synonym.setting.name: topic for topic, row in TOPIC_SETTINGS.items() for synonym in row.synonyms}
# Broker settings that act through a group config, as its default or as one of its bounds.
OF_GROUPS = {synonym.setting.name: row for row in GROUP_SETTINGS.values() for synonym in row.synonyms} | {
    bound.name: bounds.setting for bounds in _BOUNDS for bound in (bounds.minimum, bounds.maximum) if bound is not None
}
# Texts of which one is allowed for each row, and is not its default.
OTHER_TEXTS = ("7", "true", "600000", "false", "5000", "0.1", "600", "4", "classic", "required", "ES256")


def rows(effect: Effect) -> list[Setting[object]]:
    return [row for row in BROKER_SETTINGS.values() if row.effect is effect]


def another_text(row: Setting[object]) -> str:
    """A value that somebody may give to `row`, and that is not the default."""
    for text in OTHER_TEXTS:
        try:
            if row.parse(text) != row.default:
                return text
        except SettingError:
            continue
    raise AssertionError(f"OTHER_TEXTS has nothing for {row.name}, which allows {row.allowed}")


@pytest.mark.parametrize("row", rows(Effect.ACTS), ids=lambda row: row.name)
def test_setting_that_acts_is_read_by_code(row: Setting[object]) -> None:
    if row.name in INHERITED:
        assert TOPIC_SETTINGS[INHERITED[row.name]].acts
    elif row.name in OF_GROUPS:
        assert OF_GROUPS[row.name].acts
    elif row.name not in DECLARATIONS:
        assert readings()[row.name]


@pytest.mark.parametrize("row", rows(Effect.INERT), ids=lambda row: row.name)
def test_setting_without_effect_is_named_at_the_start(row: Setting[object]) -> None:
    text = another_text(row)

    notice = start_notice(Settings.of(BROKER_SETTINGS, {row.name: text}))

    shown = "[hidden]" if row.type is SettingType.PASSWORD else text
    assert notice == f"settings without effect: {row.name}={shown} (not used by this version)"


def test_setting_that_can_change_is_not_read_from_what_the_node_was_started_with() -> None:
    """Handlers have both at hand, `node.settings` and `node.configuration`; only the second one changes."""
    stale = {
        name: reading.module
        for name, places in readings().items()
        for reading in places
        if BROKER_SETTINGS[name].is_dynamic and reading.asked == "node.settings"
    }

    assert stale == {}


def test_setting_of_one_listener_acts_where_something_asks_on_behalf_of_listeners() -> None:
    asked = {name for name, places in readings().items() if any(reading.is_of_listener for reading in places)}

    assert asked == OF_EACH_LISTENER
    notice = start_notice(Settings.of(BROKER_SETTINGS, {"listener.name.plaintext.num.partitions": "3"}))
    assert notice == "settings without effect: listener.name.plaintext.num.partitions (not used by this version)"


def test_setting_that_nothing_acts_on_is_read_by_nothing() -> None:
    read = {
        row.name: [reading.module for reading in readings()[row.name]]
        for row in rows(Effect.INERT)
        # Bounds of what a group may be given are held though groups do not act on it yet.
        if readings()[row.name] and row.name not in INHERITED and not row.name.startswith("group.")
    }

    assert read == {}


@pytest.mark.parametrize("row", GROUP_SETTINGS.values(), ids=lambda row: row.name)
def test_group_setting_acts_exactly_when_the_coordinator_reads_it(row: Setting[object]) -> None:
    broker_wide = GroupSettings()

    constant = row.name.upper().replace(".", "_")
    is_looked_up = re.search(rf"\[(\w+\.)?{constant}\]", coordinator_sources()) is not None

    assert row.acts is (is_looked_up or broker_wide.for_group({row.name: "7"}) != broker_wide)


@cache
def coordinator_sources() -> str:
    paths = [*(SOURCE / "coordinator").rglob("*.py"), *(SOURCE / "broker").rglob("*.py")]
    return "".join(path.read_text(encoding="utf-8") for path in paths)
