"""Writes documents with bulk requests (`POST /_bulk`), for `elasticsearch-sink` and for the copies of `CREATE SINK`.

The HTTP status does not reflect the individual documents. A document is retried if the cluster was overloaded. The caller gets the failures
that are certainly a document's fault, including version conflicts. Any other failure is an error, because it could reject every document.
"""

from __future__ import annotations

import asyncio
import gzip
import json
import logging
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from http import HTTPStatus
from typing import Any, Final, NamedTuple, final

from odradek.connect.connectors.batching import request_ranges
from odradek.connect.connectors.elasticsearch.settings import ElasticsearchSettings
from odradek.connect.connectors.http_server import BUSY, HttpServer, Response, ServerUnreachable
from odradek.connect.plugin.errors import ConnectError

log = logging.getLogger(__name__)

PATH: Final = "/_bulk?timeout=1m"
# Error types that indicate a malformed document rather than a cluster problem.
MALFORMED: Final = frozenset(
    f"{kind}_exception" for kind in ("mapper_parsing", "document_parsing", "strict_dynamic_mapping", "action_request_validation")
)
# The cluster uses this type for problems of an index, an alias or a pipeline too, so the reason decides.
_ILLEGAL_ARGUMENT: Final = "illegal_argument_exception"
_DOCUMENT_REASON: Final = re.compile(
    # A value that Lucene cannot index
    r"immense term|DocValuesField .* is too large|startOffset must be|failed to parse|is outside of ranges of currently writable"
    # A field that conflicts with the mapping, or exceeds its limits
    r"|mapper \[.*\] (?:cannot be changed|of different type)|can't merge a non[- ]|Limit of (?:total fields|mapping depth|nested fields)"
    # A field that an ingest processor cannot use
    r"|not present as part of path|do not match field value|unable to (?:parse|convert)|field \[.*\] (?:is null|of type)",
    re.IGNORECASE,
)
TOO_LARGE: Final = "request_entity_too_large"
MISSING_INDEX: Final = "index_not_found_exception"
# The other failures of a single action: its size, a body that is not JSON, an update without a document, and its topic as an index name.
_ACTION_FAILURES: Final = frozenset(
    {TOO_LARGE}
    | {f"{kind}_exception" for kind in ("not_x_content", "x_content_parse", "json_parse", "document_missing", "invalid_index_name")}
)
_NO_WRITE_INDEX: Final = "no write index is defined for alias"
_CURRENT_VERSION: Final = re.compile(r"current version \[(\d+)\] is higher")
_JSON_LINES: Final = {"Content-Type": "application/x-ndjson"}
_INVALID_REQUEST: Final = b"action_request_validation_exception"
_ALL_WELL: Final = b'"errors":false'


class ClusterBusy(ConnectError):
    """The cluster was still overloaded after all retries."""


class UnusableIndex(ConnectError):
    def __init__(self, index: str, kind: str, reason: str) -> None:
        message = f"the search cluster cannot write to the index {index}: {kind}: {reason}"
        if _NO_WRITE_INDEX in reason:
            message += ". Remove the alias from the other indexes. Restore a snapshot under another name with include_aliases=false"
        super().__init__(message)
        self.kind = kind


class Rejected(NamedTuple):
    """An action that the cluster has not applied, by its position among those of the write."""

    position: int
    status: int
    kind: str
    reason: str

    @property
    def is_malformed(self) -> bool:
        if self.kind == _ILLEGAL_ARGUMENT:
            return _DOCUMENT_REASON.search(self.reason) is not None
        return self.kind in MALFORMED

    @property
    def stored_version(self) -> int | None:
        """For a version conflict, that of the document in the index."""
        found = _CURRENT_VERSION.search(self.reason)
        return None if found is None else int(found[1])

    @property
    def concerns_index(self) -> bool:
        return not (self.is_malformed or self.status == HTTPStatus.CONFLICT or self.kind in _ACTION_FAILURES)


class BulkActions(NamedTuple):
    """The lines of each action, and the name of its index for messages."""

    lines: Sequence[bytes]
    indexes: Sequence[str]
    path: str = PATH


@final
class BulkRequests:
    """Retries documents until each has a final result."""

    def __init__(self, server: HttpServer, settings: ElasticsearchSettings, *, is_ordered: bool) -> None:
        """If `is_ordered`, requests are sequential, and a retry repeats the later actions too. So no older update is applied last."""
        self._server, self._settings, self._is_ordered = server, settings, is_ordered

    async def write(self, actions: BulkActions, on_rejected: Callable[[Sequence[Rejected]], Awaitable[None]]) -> None:
        """Send the actions within `batch.size`, `bulk.size.bytes` and `max.in.flight.requests`, and wait for all responses.

        Raises:
            ServerUnreachable: the cluster did not respond.
            ConnectError: the cluster rejected a request, or is a ClusterBusy or an UnusableIndex.
        """
        settings = self._settings
        in_flight_max = 1 if self._is_ordered else settings.max_in_flight_requests
        unsent = list(request_ranges(actions.lines, count_max=settings.batch_size, size_max=settings.bulk_size_bytes))[::-1]
        requests: set[asyncio.Task[list[Rejected]]] = set()
        try:
            while unsent or requests:
                while unsent and len(requests) < in_flight_max:
                    requests.add(asyncio.create_task(self._send(actions, unsent.pop())))
                finished, _ = await asyncio.wait(requests, return_when=asyncio.FIRST_COMPLETED)
                for request in finished:
                    await on_rejected(request.result())
                requests -= finished
        finally:
            for request in requests:
                request.cancel()
            await asyncio.gather(*requests, return_exceptions=True)

    async def _send(self, actions: BulkActions, positions: Sequence[int]) -> list[Rejected]:
        rejected = []
        for attempt in range(self._settings.max_retries + 1):
            failures = await self._request(actions, positions)
            busy = [failure.position for failure in failures if failure.status in BUSY]
            final_failures = [failure for failure in failures if failure.status not in BUSY]
            for failure in final_failures:
                if failure.concerns_index:
                    raise UnusableIndex(actions.indexes[failure.position], failure.kind, failure.reason)
            rejected += final_failures
            if not busy:
                return rejected
            if self._is_ordered:
                ended = {failure.position for failure in final_failures}
                busy = [position for position in positions if position >= busy[0] and position not in ended]
            positions = busy
            log.debug("the cluster is busy", extra={"documents": len(busy), "attempt": attempt + 1})
            await asyncio.sleep(self._server.pause_s(attempt))
        raise ClusterBusy(
            f"the search cluster was too busy for {len(positions)} documents, {self._settings.max_retries + 1} times in a row"
        )

    async def _request(self, actions: BulkActions, positions: Sequence[int]) -> list[Rejected]:
        """Send each action once, and return those that have failed."""
        body, headers = b"".join(map(actions.lines.__getitem__, positions)), _JSON_LINES
        if self._settings.connection_compression:
            body, headers = await asyncio.to_thread(gzip.compress, body, 1), {**_JSON_LINES, "Content-Encoding": "gzip"}
        response = await self._server.ask("POST", actions.path, body, headers=headers)
        # A single document can fail the whole request, by its size or by an id of more than 512 bytes. Bisecting finds it.
        is_invalid = response.status == 400 and _INVALID_REQUEST in response.content
        if (is_invalid or response.status == 413) and len(positions) == 1:
            return [Rejected(positions[0], response.status, _INVALID_REQUEST.decode() if is_invalid else TOO_LARGE, response.shown)]
        if is_invalid or response.status == 413:
            half = len(positions) // 2
            return [*await self._request(actions, positions[:half]), *await self._request(actions, positions[half:])]
        if response.status != 200:
            raise ConnectError(f"the search cluster rejected the documents: HTTP status {response.status} {response.shown}")
        try:
            return _failures_in(response, positions)
        except ValueError, KeyError, TypeError, AttributeError:
            raise ServerUnreachable(f"the response to a bulk request does not confirm its documents: {response.shown}") from None


def _failures_in(response: Response, positions: Sequence[int]) -> list[Rejected]:
    if _ALL_WELL in response.content[:100] or (answer := json.loads(response.content))["errors"] is False:
        return []
    outcomes: list[Mapping[str, Any]] = [outcome for item in answer["items"] for outcome in item.values()]
    return [
        Rejected(position, outcome.get("status", 200), *_reason_of(outcome["error"]))
        for position, outcome in zip(positions, outcomes, strict=True)
        if outcome.get("error") is not None
    ]


def _reason_of(error: Any) -> tuple[str, str]:
    if not isinstance(error, dict):
        return "", str(error)
    cause = error.get("caused_by") or {}
    told = f"{error.get('reason')}{': ' + str(cause.get('reason')) if cause.get('reason') else ''}"
    return str(error.get("type")), told
