"""The table and validation of group settings.

An unset value comes from the broker (`consumer.session.timeout.ms` from `group.consumer.session.timeout.ms`). A value must be within the
broker's minimum and maximum, and the session timeout must exceed the heartbeat interval. The messages are Kafka's (`GroupConfig.validate`)
and go to the client with INVALID_CONFIG.
"""

# Callers import the settings from here, so this module re-exports all of them.
# ruff: noqa: F403, F405
from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from odradek.base.cache_eviction import make_room
from odradek.base.errors import SettingError
from odradek.config.broker import group_settings as broker_group
from odradek.config.broker import share_group_settings as broker_share
from odradek.config.broker import streams_group_settings as broker_streams
from odradek.config.group import settings as group_settings
from odradek.config.group.dead_letter_topic import check_dead_letter_topic_name
from odradek.config.group.settings import *
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.value_text import has_duplicates

GROUP_SETTINGS: Mapping[str, Setting[object]] = {
    row.name: row for row in sorted(vars(group_settings).values(), key=lambda row: getattr(row, "name", "")) if isinstance(row, Setting)
}


class _Bounds(NamedTuple):
    """The broker settings that bound a group setting."""

    setting: Setting[int]
    minimum: Setting[int] | None
    maximum: Setting[int] | None


_BOUNDS = (
    _Bounds(
        CONSUMER_HEARTBEAT_INTERVAL_MS,
        broker_group.GROUP_CONSUMER_MIN_HEARTBEAT_INTERVAL_MS,
        broker_group.GROUP_CONSUMER_MAX_HEARTBEAT_INTERVAL_MS,
    ),
    _Bounds(
        CONSUMER_SESSION_TIMEOUT_MS,
        broker_group.GROUP_CONSUMER_MIN_SESSION_TIMEOUT_MS,
        broker_group.GROUP_CONSUMER_MAX_SESSION_TIMEOUT_MS,
    ),
    _Bounds(
        CONSUMER_ASSIGNMENT_INTERVAL_MS,
        broker_group.GROUP_CONSUMER_MIN_ASSIGNMENT_INTERVAL_MS,
        broker_group.GROUP_CONSUMER_MAX_ASSIGNMENT_INTERVAL_MS,
    ),
    _Bounds(
        SHARE_HEARTBEAT_INTERVAL_MS,
        broker_share.GROUP_SHARE_MIN_HEARTBEAT_INTERVAL_MS,
        broker_share.GROUP_SHARE_MAX_HEARTBEAT_INTERVAL_MS,
    ),
    _Bounds(SHARE_SESSION_TIMEOUT_MS, broker_share.GROUP_SHARE_MIN_SESSION_TIMEOUT_MS, broker_share.GROUP_SHARE_MAX_SESSION_TIMEOUT_MS),
    _Bounds(
        SHARE_RECORD_LOCK_DURATION_MS,
        broker_share.GROUP_SHARE_MIN_RECORD_LOCK_DURATION_MS,
        broker_share.GROUP_SHARE_MAX_RECORD_LOCK_DURATION_MS,
    ),
    _Bounds(
        SHARE_DELIVERY_COUNT_LIMIT,
        broker_share.GROUP_SHARE_MIN_DELIVERY_COUNT_LIMIT,
        broker_share.GROUP_SHARE_MAX_DELIVERY_COUNT_LIMIT,
    ),
    _Bounds(
        SHARE_PARTITION_MAX_RECORD_LOCKS,
        broker_share.GROUP_SHARE_MIN_PARTITION_MAX_RECORD_LOCKS,
        broker_share.GROUP_SHARE_MAX_PARTITION_MAX_RECORD_LOCKS,
    ),
    _Bounds(
        SHARE_ASSIGNMENT_INTERVAL_MS,
        broker_share.GROUP_SHARE_MIN_ASSIGNMENT_INTERVAL_MS,
        broker_share.GROUP_SHARE_MAX_ASSIGNMENT_INTERVAL_MS,
    ),
    _Bounds(
        STREAMS_HEARTBEAT_INTERVAL_MS,
        broker_streams.GROUP_STREAMS_MIN_HEARTBEAT_INTERVAL_MS,
        broker_streams.GROUP_STREAMS_MAX_HEARTBEAT_INTERVAL_MS,
    ),
    _Bounds(
        STREAMS_SESSION_TIMEOUT_MS,
        broker_streams.GROUP_STREAMS_MIN_SESSION_TIMEOUT_MS,
        broker_streams.GROUP_STREAMS_MAX_SESSION_TIMEOUT_MS,
    ),
    _Bounds(STREAMS_NUM_STANDBY_REPLICAS, None, broker_streams.GROUP_STREAMS_MAX_STANDBY_REPLICAS),
    _Bounds(
        STREAMS_ASSIGNMENT_INTERVAL_MS,
        broker_streams.GROUP_STREAMS_MIN_ASSIGNMENT_INTERVAL_MS,
        broker_streams.GROUP_STREAMS_MAX_ASSIGNMENT_INTERVAL_MS,
    ),
    _Bounds(STREAMS_TASK_OFFSET_INTERVAL_MS, broker_streams.GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS, None),
    _Bounds(STREAMS_NUM_WARMUP_REPLICAS, None, broker_streams.GROUP_STREAMS_MAX_WARMUP_REPLICAS),
)

_LONGER_THAN = (
    (CONSUMER_SESSION_TIMEOUT_MS, CONSUMER_HEARTBEAT_INTERVAL_MS),
    (SHARE_SESSION_TIMEOUT_MS, SHARE_HEARTBEAT_INTERVAL_MS),
    (STREAMS_SESSION_TIMEOUT_MS, STREAMS_HEARTBEAT_INTERVAL_MS),
)

EFFECTIVE_VALUES_CACHED_MAX = 1024
# By overrides: the broker settings that were used, and the result.
_effective: dict[tuple[tuple[str, str], ...], tuple[Settings, Settings]] = {}


def group_values(overrides: Mapping[str, str], broker: Settings) -> Settings:
    """Return a group's effective settings: `overrides` on top of the broker's values.

    Raises:
        SettingError: an override is not allowed.
    """
    values = {name: broker.first_of(row.synonyms) for name, row in GROUP_SETTINGS.items() if row.synonyms}
    # The broker's setting is a list, and a group has one name.
    values[STREAMS_ASSIGNOR_NAME.name] = broker_streams.STICKY_ASSIGNOR
    known = {name: text for name, text in overrides.items() if name in GROUP_SETTINGS}
    values |= {name: GROUP_SETTINGS[name].parse(text) for name, text in known.items()}
    return Settings(values, known)


def effective_group_values(overrides: Mapping[str, str], broker: Settings) -> Settings:
    """Like `group_values`, for stored overrides. They are clamped to the broker's bounds, which may have changed (`GroupConfig.evaluate`).

    An override that this release cannot parse is skipped. The result is cached.
    """
    key = tuple(overrides.items())
    cached = _effective.get(key)
    if cached is None or cached[0] is not broker:
        make_room(_effective, EFFECTIVE_VALUES_CACHED_MAX)
        cached = _effective[key] = (broker, group_values(_clamped(overrides, broker), broker))
    return cached[1]


def _clamped(overrides: Mapping[str, str], broker: Settings) -> dict[str, str]:
    usable: dict[str, str] = {}
    for name in overrides.keys() & GROUP_SETTINGS.keys():
        with suppress(SettingError):
            GROUP_SETTINGS[name].parse(overrides[name])
            usable[name] = overrides[name]
    # A Java broker may have stored the name of a custom assignor. The default replaces it.
    usable.pop(STREAMS_ASSIGNOR_NAME.name, None)
    for setting, minimum, maximum in _BOUNDS:
        if setting.name not in usable:
            continue
        value = setting.parse(usable[setting.name])
        if maximum is not None:
            value = min(value, broker[maximum])
        if minimum is not None:
            value = max(value, broker[minimum])
        usable[setting.name] = str(value)
    return usable


def validate_group_overrides(overrides: Mapping[str, str | None], broker: Settings) -> None:
    """Validate a group's overrides.

    Raises:
        SettingError: the message goes to the client with INVALID_CONFIG.
    """
    absent = [name for name, text in overrides.items() if text is None]
    if absent:
        raise SettingError(f"Null value not supported for group configs: {','.join(absent)}")
    for name in overrides:
        if name not in GROUP_SETTINGS:
            raise SettingError(f"Unknown group config name: {name}")
    given = {name: text for name, text in overrides.items() if text is not None}
    if has_duplicates(given.get(STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.name, "")):
        raise SettingError(f"{STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.name} must not contain duplicate tag keys.")
    values = group_values(given, broker)
    for bounds in _BOUNDS:
        if values.is_given(bounds.setting):
            _check_bounds(bounds, values[bounds.setting], broker)
    assignor = values[STREAMS_ASSIGNOR_NAME]
    if assignor != broker_streams.STICKY_ASSIGNOR:
        raise SettingError(
            f"{STREAMS_ASSIGNOR_NAME.name} '{assignor}' is not a registered task assignor. "
            f"Registered assignors are: [{broker_streams.STICKY_ASSIGNOR}]."
        )
    for longer, shorter in _LONGER_THAN:
        is_changed = values.is_given(longer) or values.is_given(shorter)
        if is_changed and values[longer] <= values[shorter]:
            raise SettingError(f"{longer.name} must be greater than {shorter.name}")
    check_dead_letter_topic_name(ERRORS_DEADLETTERQUEUE_TOPIC_NAME.name, values[ERRORS_DEADLETTERQUEUE_TOPIC_NAME])


def _check_bounds(bounds: _Bounds, value: int, broker: Settings) -> None:
    name, minimum, maximum = bounds.setting.name, bounds.minimum, bounds.maximum
    if minimum is not None and maximum is not None and not broker[minimum] <= value <= broker[maximum]:
        raise SettingError(f"{name} must be in the range {broker[minimum]} to {broker[maximum]} inclusive.")
    if minimum is not None and value < broker[minimum]:
        raise SettingError(f"{name} must be greater than or equal to {broker[minimum]}")
    if maximum is not None and value > broker[maximum]:
        raise SettingError(f"{name} must be less than or equal to {broker[maximum]}")
