"""Finds the existing topics whose history a configuration with `topic.repair` would start to compact.

Validation does not query the database, so topics are matched by name, and by the connector's record of the topics that it has used.
`routed_topics` covers the names that a RegexRouter gives.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping
from typing import Final, NamedTuple

from odradek.base.errors import SettingError
from odradek.base.identifiers import EARLIEST_TIMESTAMP, TopicPartition
from odradek.client.admin.admin import Admin
from odradek.client.errors import ClientError
from odradek.connect.cdc.common.envelope import topic_name
from odradek.connect.cdc.common.selection import Selection
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.cdc.common.transactions import transaction_topic
from odradek.connect.cdc.repair.routed_topics import RoutedTopics
from odradek.connect.client_settings import ClientSettings
from odradek.connect.data.database_table import Table
from odradek.connect.plugin.catalog import ConnectorClass
from odradek.connect.plugin.settings import settings_from
from odradek.connect.tasks.topic_creation import CLEANUP_POLICY, COMPACT

LOOKUP_S: Final = 15.0
LISTED_TOPICS_MAX: Final = 10
_EFFECT: Final = "Compaction keeps only the last event of each key, and cannot be undone. Topics of tables without a key are not changed"


class RepairingSource(NamedTuple):
    settings: CdcSettings
    routed: RoutedTopics


def repairing_source(connector: ConnectorClass, config: Mapping[str, str]) -> RepairingSource | None:
    """None unless the configuration is that of a CDC source with `topic.repair`. Raises SettingError for an invalid transformation."""
    if not issubclass(connector.settings_class, CdcSettings):
        return None
    try:
        settings: CdcSettings = settings_from(connector.settings_class, config)
    except SettingError:
        return None
    return RepairingSource(settings, RoutedTopics(settings, config)) if settings.topic_repair else None


async def compaction_warning(
    client: ClientSettings, new: RepairingSource, old: RepairingSource | None, used: Collection[str], is_visible: Callable[[str], bool]
) -> str:
    """Empty if no history is at risk. `old` has the connector's current settings if it repairs already, and `used` its topics."""
    is_selected = _selector(new.settings)
    was_selected = _selector(old.settings) if old else lambda _: False
    # Only a transformation gives a table's topic a name without the prefix.
    routed = {name for name in used if old is None and not name.startswith(topic_name(new.settings.topic_prefix))}

    def is_certain(name: str) -> bool:
        return is_selected(name) or name in routed or name in new.routed.known

    def is_at_risk(name: str) -> bool:
        is_confirmed = old is not None and (was_selected(name) or old.routed.may_include(name))
        return (is_certain(name) or new.routed.may_include(name)) and not is_confirmed and is_visible(name)

    try:
        async with asyncio.timeout(LOOKUP_S), Admin(settings=client.admin()) as admin:
            found = await _with_history(admin, is_at_risk)
    except (ClientError, TimeoutError) as error:
        reason = str(error) or "the cluster has not responded"
        return "" if old else f"topic.repair=true compacts any existing topics of the tables, which cannot be checked: {reason}. {_EFFECT}"
    if not found:
        return ""
    names = ", ".join(found[:LISTED_TOPICS_MAX])
    if len(found) > LISTED_TOPICS_MAX:
        names += f" and {len(found) - LISTED_TOPICS_MAX} more topics"
    if not all(map(is_certain, found)):
        advice = "List each table by name in table.include.list to narrow this check"
        return f"topic.repair=true will compact any of these existing topics that a table is routed to: {names}. {advice}. {_EFFECT}"
    return f"topic.repair=true will compact the existing history of {names}. {_EFFECT}"


def _selector(settings: CdcSettings) -> Callable[[str], bool]:
    """Whether a topic has the name of a captured table."""
    selection, delimiter = Selection(settings), topic_name(settings.topic_delimiter)
    prefix = topic_name(settings.topic_prefix) + delimiter

    def is_selected(topic: str) -> bool:
        if not delimiter or not topic.startswith(prefix) or topic == transaction_topic(settings):
            return False
        parts = topic.removeprefix(prefix).split(delimiter)
        # A schema's name can contain the delimiter.
        tables = (Table(0, delimiter.join(parts[:count]), delimiter.join(parts[count:])) for count in range(1, len(parts)))
        return any(selection.target([table]) and not selection.is_signal_table(table) for table in tables)

    return is_selected


async def _with_history(admin: Admin, is_wanted: Callable[[str], bool]) -> list[str]:
    """The wanted topics that have records and are not compacted yet."""
    topics = {name: topic for name, topic in (await admin.describe_topics(None)).topics.items() if is_wanted(name)}
    if not topics:
        return []
    settings = (await admin.topic_settings(list(topics), [CLEANUP_POLICY])).all()
    retained = [name for name in topics if COMPACT not in (settings[name][CLEANUP_POLICY].value or "")]
    partitions = [TopicPartition(name, index) for name in retained for index in topics[name].partitions]
    if not partitions:
        return []
    starts = (await admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=LOOKUP_S)).all()
    ends = await admin.log_end_offsets(partitions)
    return sorted({partition.topic for partition in partitions if ends[partition] > starts[partition]})
