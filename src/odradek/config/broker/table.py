"""The table of broker settings, assembled from ten modules by subject.

Code imports constants from here, as in `settings[LOG_SEGMENT_BYTES]`. DescribeConfigs, the parser and the reference page use
`BROKER_SETTINGS`, which is sorted by name as in Kafka.
"""

# Callers import the settings from here, so this module re-exports all of them.
# ruff: noqa: F403
from __future__ import annotations

from collections.abc import Mapping

from odradek.config.broker import group_settings as broker_group_settings
from odradek.config.broker import log_settings as broker_log_settings
from odradek.config.broker import network_settings as broker_network_settings
from odradek.config.broker import node_settings as broker_node_settings
from odradek.config.broker import remote_settings as broker_remote_settings
from odradek.config.broker import replication_settings as broker_replication_settings
from odradek.config.broker import security_settings as broker_security_settings
from odradek.config.broker import share_group_settings as broker_share_group_settings
from odradek.config.broker import streams_group_settings as broker_streams_group_settings
from odradek.config.broker import transaction_settings as broker_transaction_settings
from odradek.config.broker.group_settings import *
from odradek.config.broker.log_settings import *
from odradek.config.broker.network_settings import *
from odradek.config.broker.node_settings import *
from odradek.config.broker.remote_settings import *
from odradek.config.broker.replication_settings import *
from odradek.config.broker.security_settings import *
from odradek.config.broker.share_group_settings import *
from odradek.config.broker.streams_group_settings import *
from odradek.config.broker.transaction_settings import *
from odradek.config.setting import Setting

_MODULES = (
    broker_group_settings,
    broker_log_settings,
    broker_network_settings,
    broker_node_settings,
    broker_remote_settings,
    broker_replication_settings,
    broker_security_settings,
    broker_share_group_settings,
    broker_streams_group_settings,
    broker_transaction_settings,
)


def _table() -> dict[str, Setting[object]]:
    rows = [value for module in _MODULES for value in vars(module).values() if isinstance(value, Setting)]
    return {row.name: row for row in sorted(rows, key=lambda row: row.name)}


BROKER_SETTINGS: Mapping[str, Setting[object]] = _table()
