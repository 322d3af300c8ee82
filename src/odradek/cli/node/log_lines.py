"""Labels each log line with the node that wrote it, because the nodes of a local cluster share one terminal."""

from __future__ import annotations

import logging
from typing import Final, final

from odradek.base.structured_log import ROOT_LOGGER_NAME, LogFormat

# Many events already use the field `node` for another node.
SOURCE_FIELD: Final = "source_node"


@final
class NodeLineFormatter(logging.Formatter):
    """Prefixes each text line with the node, or adds the node to a JSON line."""

    def __init__(self, inner: logging.Formatter, node_id: int, log_format: LogFormat) -> None:
        super().__init__()
        self._inner = inner
        self._node_id = node_id
        self._format = log_format

    def format(self, record: logging.LogRecord) -> str:
        text = self._inner.format(record)
        if self._format is LogFormat.JSON:
            return f'{{"{SOURCE_FIELD}": {self._node_id}, {text.removeprefix("{")}'
        return in_name_of(self._node_id, text)


def in_name_of(node_id: int, text: str) -> str:
    """`text` with the node in front of each of its lines."""
    return "\n".join(f"node {node_id}  {line}" for line in text.splitlines())


def name_node_in_log(node_id: int, log_format: LogFormat) -> None:
    """Label every log line of this process with `node_id`."""
    for handler in logging.getLogger(ROOT_LOGGER_NAME).handlers:
        handler.setFormatter(NodeLineFormatter(handler.formatter or logging.Formatter(), node_id, log_format))
