"""Predicts the topics to which a CDC source's RegexRouters send its tables, without a query of the database.

With the regex `shop\\.public\\.(.*)` and the replacement `cdc-$1`, `table.include.list=public.orders` gives the known topic `cdc-orders`.
A pattern such as `public\\..*` names no table, so any topic that fits `cdc-*` may be a table's.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, final

from odradek.connect.cdc.common.envelope import table_topic
from odradek.connect.cdc.common.settings import CdcSettings
from odradek.connect.data.database_table import Table
from odradek.connect.data.record import ConnectRecord
from odradek.connect.transforms.chain import chain_of

_TABLE_NAME: Final = re.compile(r"([\w-]+)\\?\.([\w-]+)")
_GROUP_REFERENCE: Final = re.compile(r"\$(?:\d+|\{\w+\})")


@final
class RoutedTopics:
    def __init__(self, settings: CdcSettings, config: Mapping[str, str]) -> None:
        """Raises SettingError."""
        aliases = filter(None, map(str.strip, config.get("transforms", "").split(",")))
        steps = chain_of(config)
        routers = {alias: step for alias, step in zip(aliases, steps, strict=True) if step.renames_topics}
        self._routers = list(routers.values())
        self.has_only_routers = len(routers) == len(steps)
        names = [_TABLE_NAME.fullmatch(pattern.strip()) for pattern in settings.table_include_list]
        tables = [Table(0, name[1], name[2]) for name in names if name and routers]
        self.known = {self.topic(table_topic(settings, table)) for table in tables}
        has_only_names = bool(names) and all(names)
        replacements = [] if has_only_names else [config[f"transforms.{alias}.replacement"] for alias in routers]
        self._patterns = list(map(_pattern_of, replacements))

    def may_include(self, topic: str) -> bool:
        """`table.include.list` ignores case."""
        return topic.lower() in map(str.lower, self.known) or any(pattern.fullmatch(topic) for pattern in self._patterns)

    def topic(self, unrouted: str) -> str:
        record = ConnectRecord(unrouted)
        for router in self._routers:
            record = router.apply(record) or record
        return record.topic


def _pattern_of(replacement: str) -> re.Pattern[str]:
    """No topic's name has a backslash, so one in a replacement only escapes the next character."""
    literals = _GROUP_REFERENCE.split(replacement.strip())
    return re.compile(".*".join(re.escape(literal.replace("\\", "")) for literal in literals))
