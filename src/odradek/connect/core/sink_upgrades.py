"""The former defaults of the built-in sinks; see `upgrades`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from odradek.connect.core.configs import Config

_JDBC: Final = {"positions.table": "", "delete.enabled": "false", "lossy.writes.enabled": "true"}
# By class name.
_DEFAULTS_BEFORE_2: Final[Mapping[str, Mapping[str, str]]] = {
    "ClickHouseSink": {"exactlyOnce": "false", "lossy.writes.enabled": "true"},
    "ConfluentHttpSink": {"behavior.on.null.values": "ignore", "idempotency.header": ""},
    "DebeziumJdbcSink": _JDBC,
    "ElasticsearchSink": {"behavior.on.null.values": "fail", "topic.id.suffix.enabled": "false", "positions.enabled": "false"},
    "FileSink": {"positions.enabled": "false"},
    "HttpSink": {"idempotency.header": ""},
    "JdbcSink": _JDBC,
    "RedisSink": {"redis.multiexec": "false"},
    "S3Sink": {"positions.enabled": "false"},
}


def sink_defaults_before_2(class_name: str, config: Config) -> Mapping[str, str]:
    """The defaults that revision 2 has changed. Each applies if the class defines that setting and `config` does not set it."""
    return _DEFAULTS_BEFORE_2.get(class_name, {})
