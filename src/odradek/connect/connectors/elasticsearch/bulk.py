"""Sends bulk requests (`POST /_bulk`) and handles the result of each document.

The HTTP status does not reflect the individual documents. A document is retried if the cluster was overloaded. A version conflict means
that the record is a duplicate. A failure of the index or the cluster fails the task, because it would reject every record. Other
failures are reported with the cluster's reason.
"""

from __future__ import annotations

import asyncio
import gzip
import json
import logging
import re
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple, final

from odradek.connect.connectors.elasticsearch.documents import Action
from odradek.connect.connectors.http_server import BUSY, HttpServer
from odradek.connect.data.losses import Loss, count_loss
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger("odradek.connect.elasticsearch")

CURRENT_VERSION: Final = re.compile(r"current version \[(\d+)\] is higher")
PATH: Final = "/_bulk?timeout=1m"
# Error types that indicate a malformed document rather than a cluster problem.
MALFORMED: Final = frozenset(
    f"{kind}_exception"
    for kind in ("mapper_parsing", "document_parsing", "strict_dynamic_mapping", "illegal_argument", "action_request_validation")
)
TOO_LARGE: Final = "request_entity_too_large"
_UNUSABLE_INDEX: Final = frozenset({"index_closed_exception", "index_not_found_exception", "cluster_block_exception"})
_JSON_LINES: Final = {"Content-Type": "application/x-ndjson"}
_INVALID_REQUEST: Final = b"action_request_validation_exception"
_ALL_WELL: Final = b'"errors":false'


class Rejected(NamedTuple):
    """A document that the cluster rejected."""

    action: Action
    kind: str
    reason: str

    @property
    def is_malformed(self) -> bool:
        return self.kind in MALFORMED


@final
class BulkRequests:
    """Retries documents until each has a final result."""

    def __init__(self, server: HttpServer, *, retries: int, is_compressed: bool, is_ordered: bool) -> None:
        """If `is_ordered`, a retry also repeats the later actions, so that an older update is never applied last."""
        # The last offset of each topic and partition in the records that are being written.
        self.last_offsets: Mapping[tuple[str, int | None], int] = {}
        # The highest offset that the index had for a skipped document, by topic and partition.
        self.conflicts: dict[tuple[str, int | None], int] = {}
        self._is_ordered = is_ordered
        self._server = server
        self._retries = retries
        self._is_compressed = is_compressed

    def _report_conflicts(self, actions: Sequence[Action], outcomes: Sequence[Mapping[str, Any]]) -> None:
        """Versions are offsets, so the new records of a restored topic look outdated. Overtaking by this task's own writes is harmless."""
        skipped = []
        for action, outcome in zip(actions, outcomes, strict=True):
            if outcome.get("status") == 409 and action.is_versioned:
                record, version = action.record, CURRENT_VERSION.search(str(outcome.get("error")))
                partition = record.original_topic, record.original_partition
                stored_offset = -1 if version is None else int(version[1]) - action.version_base
                if not (record.offset or 0) < stored_offset <= self.last_offsets.get(partition, -1):
                    skipped.append(record)
                    self.conflicts[partition] = max(stored_offset, self.conflicts.get(partition, -1))
        if skipped:
            count_loss(Loss.CONFLICT, len(skipped))
            fields = {"topic": skipped[0].original_topic, "offset": skipped[0].offset, "records": len(skipped)}
            log.warning("documents were skipped because the index has their version or a later one", extra=fields)

    async def send(self, actions: Sequence[Action]) -> list[Rejected]:
        """Send the actions and return the rejected ones.

        Raises:
            ServerUnreachable: the cluster did not respond.
            ConnectError: the cluster rejected the request, or was still overloaded after all retries.
        """
        rejected: list[Rejected] = []
        for attempt in range(self._retries + 1):
            outcomes = await self.outcomes([action.lines for action in actions])
            self._report_conflicts(actions, outcomes)
            busy: list[Action] = []
            for action, outcome in zip(actions, outcomes, strict=True):
                status, error = outcome.get("status", 200), outcome.get("error")
                if error is None or (status == 409 and action.is_versioned):
                    if busy and self._is_ordered:
                        busy.append(action)
                elif status in BUSY:
                    busy.append(action)
                else:
                    kind, reason = reason_of(error)
                    if kind not in MALFORMED and (status in (401, 403) or status >= 500 or kind in _UNUSABLE_INDEX):
                        raise ConnectError(f"the search cluster cannot write to the index {action.target}: {kind}: {reason}")
                    rejected.append(Rejected(action, kind, reason))
            if not busy:
                return rejected
            actions = busy
            log.debug("the cluster is busy", extra={"documents": len(busy), "attempt": attempt + 1})
            await asyncio.sleep(self._server.pause_s(attempt))
        raise ConnectError(f"the search cluster was too busy for {len(actions)} documents, {self._retries + 1} times in a row")

    async def outcomes(self, actions: Sequence[bytes], path: str = PATH) -> Sequence[Mapping[str, Any]]:
        """Send the lines of each action once, and return its outcome. Raises as `send`."""
        body, headers = b"".join(actions), _JSON_LINES
        if self._is_compressed:
            body, headers = await asyncio.to_thread(gzip.compress, body, 1), {**_JSON_LINES, "Content-Encoding": "gzip"}
        response = await self._server.ask("POST", path, body, headers=headers)
        # A single document can fail the whole request, by its size or by an id of more than 512 bytes. Bisecting finds it.
        is_invalid = response.status == 400 and _INVALID_REQUEST in response.content
        if (is_invalid or response.status == 413) and len(actions) == 1:
            kind = _INVALID_REQUEST.decode() if is_invalid else TOO_LARGE
            return [{"status": response.status, "error": {"type": kind, "reason": response.shown}}]
        if is_invalid or response.status == 413:
            half = len(actions) // 2
            return [*await self.outcomes(actions[:half], path), *await self.outcomes(actions[half:], path)]
        if response.status != 200:
            raise ConnectError(f"the search cluster rejected the documents: HTTP status {response.status} {response.shown}")
        if _ALL_WELL in response.content[:100]:
            return [{}] * len(actions)
        answer = json.loads(response.content)
        return [next(iter(item.values())) for item in answer["items"]] if answer["errors"] else [{}] * len(actions)


def reason_of(error: Any) -> tuple[str, str]:
    if not isinstance(error, dict):
        return "", str(error)
    cause = error.get("caused_by") or {}
    told = f"{error.get('reason')}{': ' + str(cause.get('reason')) if cause.get('reason') else ''}"
    return str(error.get("type")), told
