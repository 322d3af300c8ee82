"""Indexes topics in Elasticsearch 7 or later, or in OpenSearch, with the configuration of Confluent's connector.

    {"connector.class": "io.confluent.connect.elasticsearch.ElasticsearchSinkConnector", "topics": "my_topic",
     "connection.url": "http://elasticsearch:9200", "key.ignore": "true", "schema.ignore": "true"}

Each `write` sends up to `max.in.flight.requests` concurrent requests and waits for all responses. While the cluster is unreachable, the
same records are retried.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice
from typing import Any, ClassVar, Final, final

from odradek.base.errors import OdradekError
from odradek.connect.connectors.elasticsearch.bulk import BulkRequests, Rejected
from odradek.connect.connectors.elasticsearch.documents import Action, Documents
from odradek.connect.connectors.elasticsearch.mapping import mapping_of
from odradek.connect.connectors.elasticsearch.settings import IGNORED, UNSUPPORTED, ElasticsearchSettings
from odradek.connect.connectors.http_server import HttpServer, Patience, ServerUnreachable, tls_of, tls_problems
from odradek.connect.data.errors import DataError
from odradek.connect.data.record import ConnectRecord
from odradek.connect.plugin.compatibility import Unsupported
from odradek.connect.plugin.connector import SinkConnector
from odradek.connect.plugin.errors import ConnectError, RetriableError

log = logging.getLogger("odradek.connect.elasticsearch")

MAJOR_MIN: Final = 7
_JSON: Final = {"Content-Type": "application/json"}
_EXISTS: Final = "resource_already_exists_exception"


class UnfitDocument(OdradekError):
    """The cluster rejected a document. The message is the cluster's reason."""


@final
class ElasticsearchSink(SinkConnector[ElasticsearchSettings]):
    """A document's ID is its record's key, or its topic, partition and offset, so redelivery creates no duplicates."""

    aliases = ("io.confluent.connect.elasticsearch.ElasticsearchSinkConnector", "opensearch-sink")
    ignored_settings: ClassVar[Mapping[str, str]] = IGNORED
    unsupported_settings: ClassVar[Mapping[str, Unsupported]] = UNSUPPORTED

    @classmethod
    async def validate(cls, settings: ElasticsearchSettings) -> Mapping[str, str]:
        """Check the TLS settings, and connect to check the cluster's version."""
        if settings.elastic_security_protocol.upper() == "SSL" and not all(one.startswith("https") for one in settings.connection_url):
            return {"elastic.security.protocol": "elastic.security.protocol=SSL needs https URLs in connection.url"}
        if problems := tls_problems(settings, settings.stores, settings.connection_url):
            return problems
        try:
            async with _server_of(settings, retries=0) as server:
                await _check_version(server)
        except ServerUnreachable as error:
            return {"connection.url": f"Could not connect to Elasticsearch. Is it running, and is the address right? {error}"}
        except OdradekError as error:
            return {"connection.url": str(error)}
        return {}

    async def open(self) -> None:
        """Connect to the cluster. Raises ConnectError if the cluster is not supported."""
        self._documents = Documents(self.settings)
        self._indexes: set[str] = set()
        self._server = _server_of(self.settings, retries=self.settings.max_retries)
        self._bulk = BulkRequests(self._server, retries=self.settings.max_retries, is_compressed=self.settings.connection_compression)
        try:
            await _check_version(self._server)
        except ServerUnreachable as error:
            raise RetriableError(f"the search cluster cannot be used now: {error}") from error

    async def close(self) -> None:
        """Close the connections."""
        if hasattr(self, "_server"):
            await self._server.close()

    async def write(self, records: Sequence[ConnectRecord]) -> None:
        """Index records; raises RetriableError while the cluster cannot be reached."""
        actions = []
        for record in records:
            try:
                action = self._documents.action(record)
            except DataError as error:
                await self._give_up(record, error)
                continue
            if action is not None:
                if action.target not in self._indexes:
                    await self._prepare(action)
                actions.append(action)
        try:
            await self._send(actions)
        except ServerUnreachable as error:
            raise RetriableError(f"the search cluster cannot be used now: {error}") from error

    async def _send(self, actions: Sequence[Action]) -> None:
        # Upserts must be applied in order.
        in_flight_max = 1 if self._documents.is_ordered else self.settings.max_in_flight_requests
        requests: set[asyncio.Task[list[Rejected]]] = set()
        try:
            for batch in self._batches(actions):
                while len(requests) >= in_flight_max:
                    requests = await self._settled(requests)
                requests.add(asyncio.create_task(self._bulk.send(batch)))
            while requests:
                requests = await self._settled(requests)
        finally:
            for request in requests:
                request.cancel()

    def _batches(self, actions: Sequence[Action]) -> Iterator[list[Action]]:
        """Split the actions into batches within `batch.size` and `bulk.size.bytes`."""
        remaining = iter(actions)
        while batch := list(islice(remaining, self.settings.batch_size)):
            begin = size = 0
            for index, action in enumerate(batch):
                if size and size + len(action.lines) > self.settings.bulk_size_bytes:
                    yield batch[begin:index]
                    begin, size = index, 0
                size += len(action.lines)
            yield batch[begin:]

    async def _settled(self, requests: set[asyncio.Task[list[Rejected]]]) -> set[asyncio.Task[list[Rejected]]]:
        """Wait for at least one request to complete, and return the requests still in flight."""
        finished, running = await asyncio.wait(requests, return_when=asyncio.FIRST_COMPLETED)
        for request in finished:
            for rejected in request.result():
                await self._on_rejected(rejected)
        return running

    async def _on_rejected(self, rejected: Rejected) -> None:
        record = rejected.action.record
        error = UnfitDocument(f"{rejected.kind}: {rejected.reason}")
        behavior = self.settings.behavior_on_malformed_documents.lower()
        if rejected.is_malformed and behavior != "fail" and self.context.config.get("errors.tolerance", "none").strip().lower() != "all":
            if behavior == "warn":
                place = {"topic": record.original_topic, "partition": record.original_partition, "offset": record.offset}
                log.warning("a document was skipped", extra={**place, "reason": str(error)})
            return
        await self.context.report(record, error)

    async def _give_up(self, record: ConnectRecord, error: DataError) -> None:
        if self.settings.drop_invalid_message:
            place = {"topic": record.original_topic, "partition": record.original_partition, "offset": record.offset}
            log.warning("a record was skipped", extra={**place, "reason": str(error)})
        else:
            await self.context.report(record, error)

    async def _prepare(self, action: Action) -> None:
        try:
            await self._ensure_index(action)
        except ServerUnreachable as error:
            raise RetriableError(f"the search cluster cannot be used now: {error}") from error

    async def _ensure_index(self, action: Action) -> None:
        """Create the index if it does not exist. The cluster creates data streams automatically."""
        path = f"/{action.target}"
        if self.settings.data_stream_type.lower() == "none":
            found = await self._server.ask("HEAD", path)
            if found.status == 404:
                made = await self._server.ask("PUT", path, headers=_JSON)
                if made.status >= 300 and _EXISTS not in made.shown:
                    raise ConnectError(f"cannot create the index {action.target}: HTTP status {made.status} {made.shown}")
            elif found.status in (401, 403):
                raise ConnectError(f"this user is not authorized to use the index {action.target} (HTTP status {found.status})")
            record = action.record
            if record.value_schema is not None and not self._documents.is_schema_ignored(record.original_topic):
                await self._ensure_mapping(path, mapping_of(record.value_schema, has_compact_maps=self.settings.compact_map_entries))
        self._indexes.add(action.target)

    async def _ensure_mapping(self, path: str, mapping: Mapping[str, Any]) -> None:
        """Set the mapping if the index has none yet."""
        found = await self._server.ask("GET", f"{path}/_mapping")
        if found.status == 200 and any(one.get("mappings") for one in json.loads(found.content).values()):
            return
        made = await self._server.ask("PUT", f"{path}/_mapping", json.dumps(mapping).encode(), headers=_JSON)
        if made.status >= 300:
            raise ConnectError(f"the index {path[1:]} rejected the schema's mapping: {made.shown}")


def _server_of(settings: ElasticsearchSettings, *, retries: int) -> HttpServer:
    login = (settings.connection_username, str(settings.connection_password or "")) if settings.connection_username else None
    return HttpServer(
        settings.connection_url,
        patience=Patience(
            connect_s=settings.connection_timeout_ms / 1_000,
            read_s=settings.read_timeout_ms / 1_000,
            retries=retries,
            pause_s=settings.retry_backoff_ms / 1_000,
        ),
        login=login,
        tls=tls_of(settings, settings.stores, settings.connection_url),
        proxy=f"http://{settings.proxy_host}:{settings.proxy_port}" if settings.proxy_host else None,
    )


async def _check_version(server: HttpServer) -> None:
    """Raises ConnectError unless the server is OpenSearch, or Elasticsearch 7 or later."""
    response = await server.ask("GET", "/")
    if response.status == 403:
        return  # the cluster is reachable, but this user may only write
    if response.status == 401:
        raise ConnectError("the search cluster requires authentication: set connection.username and connection.password")
    try:
        version = json.loads(response.content)["version"]
        is_open_search = version.get("distribution") == "opensearch"
        major = int(version["number"].partition(".")[0])
    except (ValueError, KeyError, TypeError, AttributeError):
        raise ConnectError(f"connection.url does not point to a search cluster: HTTP status {response.status} {response.shown}") from None
    if major < MAJOR_MIN and not is_open_search:
        raise ConnectError(f"Elasticsearch {version['number']} is too old: this connector needs version 7 or later")
