"""Keeps copies in Elasticsearch 7.10 or later, or in OpenSearch. `search_index` describes their documents.

Each index has a *token* in its `_meta`. The token names the document with its state, and the alias through which it is written. A bulk
request requires that alias, so it cannot recreate a deleted index with a guessed mapping.

A write reads its documents first, so that it keeps the fields of other programs. It replaces a document only if that is unchanged.
A new document's version is an *epoch* and a counter, and a target's first write stores the next epoch with the state. So a request that
arrives late, after a timeout or from a replaced task, never overwrites a later one. Offsets play no part, because a topic can be recreated.
"""

from __future__ import annotations

import re
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final, final
from urllib.parse import quote
from uuid import uuid4

from odradek.changes.row_text import decode_json, encode_json
from odradek.changes.rows import Key, Row, RowBatch, Table, TableChange, TableName
from odradek.connect.connectors.elasticsearch.bulk import (
    MISSING_INDEX,
    PATH,
    TOO_LARGE,
    BulkActions,
    BulkRequests,
    ClusterBusy,
    Rejected,
    UnusableIndex,
)
from odradek.connect.connectors.elasticsearch.documents import INDEX_NAME_MAX
from odradek.connect.connectors.elasticsearch.settings import ElasticsearchSettings
from odradek.connect.connectors.elasticsearch.sink import check_version, server_of
from odradek.connect.connectors.http_server import ServerUnreachable
from odradek.connect.connectors.targets.key_text import has_same_keys
from odradek.connect.connectors.targets.search_index import IndexDocuments, field_mapping, field_names, fields_limit, index_name, properties
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.prerequisites import Obstacle
from odradek.connect.plugin.row_target import CannotAlter, RebuildLoss, Rejection, RowTarget, StoredCopy

STATE_INDEX: Final = "odradek-sinks"
PAGE_DOCUMENTS: Final = 1_000
_META: Final = "odradek_sink"
_ALIAS_SUFFIX: Final = "-odradek-"
# It has no hyphen, because Elasticsearch reserves `logs-*-*` and `metrics-*-*` for data streams.
_TRIAL_SUFFIX: Final = "_odradek_"
_TOKEN_LENGTH: Final = 16
_EPOCH_VERSIONS: Final = 1 << 32
_JSON: Final = {"Content-Type": "application/json"}
_SCROLL: Final = "10m"
# The settings that an index keeps when it is recreated.
_KEPT_SETTINGS: Final = ("analysis", "mapping", "max_result_window", "number_of_replicas", "number_of_shards", "refresh_interval")
# Elasticsearch 9.2 omits vectors from `_source` by default. A cluster that rejects this parameter omits nothing.
_WITH_VECTORS: Final = "_source_exclude_vectors=false"
_WRITE_ATTEMPTS_MAX: Final = 10
_CONTENDED: Final = "another program keeps changing its document"
_FAILED_FIELD: Final = re.compile(r"failed to parse field \[(.*?)\] of type \[(\w+)\]")


class InvalidRequest(ConnectError):
    """The cluster has rejected a request for its content, and not for the user's permissions."""


@final
@dataclass(slots=True)
class _Copy:
    index: str
    token: str
    state: str | None = None
    epoch: int = 0
    # The query parameters with which only this revision of the state's document is replaced.
    revision: str = "op_type=create"
    # Of the last request. It is zero before the first write.
    version: int = 0
    documents: IndexDocuments | None = None

    @property
    def alias(self) -> str:
        return f"{self.index}{_ALIAS_SUFFIX}{self.token}"


@final
class SearchTarget(RowTarget):
    finds_rows = True

    def __init__(self, settings: ElasticsearchSettings) -> None:
        self._settings = settings
        self._copies: dict[str, _Copy] = {}
        self._source_parameter: str | None = None

    async def open(self) -> None:
        self._server = server_of(self._settings, retries=1)
        self._bulk = BulkRequests(self._server, self._settings, is_ordered=False)

    async def close(self) -> None:
        if hasattr(self, "_server"):
            await self._server.close()

    def location(self, name: TableName) -> str:
        return index_name(name)

    async def check(self, tables: Sequence[Table]) -> list[Obstacle]:
        try:
            await check_version(self._server)
        except (ConnectError, ServerUnreachable) as error:
            return [
                Obstacle(f"The search cluster cannot be used: {error}", "Check the host, the port, the credentials, and +https in the URL")
            ]
        indexes = [self.location(table.name) for table in tables]
        name_bytes_max = INDEX_NAME_MAX - len(_ALIAS_SUFFIX) - _TOKEN_LENGTH
        if invalid := [index for index in indexes if len(index.encode()) > name_bytes_max or index == STATE_INDEX]:
            return [Obstacle(f"The index name {index} is reserved or too long", "Give the copy another name") for index in invalid]
        try:
            await self._request("GET", f"/{STATE_INDEX}/_doc/check", absent=True)
            for index in indexes[:1]:
                await self._try_index(f"{index}{_TRIAL_SUFFIX}{uuid4().hex[:_TOKEN_LENGTH]}")
        except InvalidRequest as error:
            return [Obstacle(str(error), "Give the copy another name, or correct the cluster's index templates and defaults")]
        except (ConnectError, RetriableError) as error:
            patterns = ", ".join([*(f"{index}*" for index in indexes[:3]), STATE_INDEX])
            return [Obstacle(str(error), f"Let the user manage, read and write indexes such as {patterns}")]
        return []

    async def _try_index(self, index: str) -> None:
        await self._request("DELETE", _path(index), absent=True)
        await self._request("PUT", _path(index), {})
        try:
            await self._request("PUT", f"{_path(index)}/_doc/check", {})
        finally:
            await self._request("DELETE", _path(index))

    async def inspect(self, name: TableName) -> StoredCopy | None:
        index = self.location(name)
        found = await self._request("GET", f"{_path(index)}/_mapping", absent=True)
        if found is None:
            return None
        # A search sees only the documents before the last refresh.
        has_rows = await self._has_documents(index)
        if not has_rows:
            await self._request("POST", f"{_path(index)}/_refresh")
            has_rows = await self._has_documents(index)
        token = _marks(found.get(index, {})).get("token")
        if token is None:
            return StoredCopy(None, has_rows)
        copy = _Copy(index, token)
        if (stored := await self._request("GET", f"/{STATE_INDEX}/_doc/{quote(token, safe='')}", absent=True)) is not None:
            copy = _Copy(index, token, stored["_source"]["state"], stored["_source"]["epoch"], _revision(stored))
        self._copies.setdefault(index, copy)
        return StoredCopy(copy.state, has_rows)

    async def create(self, table: Table, state: str) -> None:
        await self._create(table, state, {})

    async def take_over(self, table: Table, state: str) -> None:
        """The index keeps the mappings that it has, such as those with a user's analyzers."""
        index = self.location(table.name)
        await self._adapt(table, state, await self._definition(index))

    async def alter(self, change: TableChange, state: str) -> None:
        """Only a change that leaves every document as it is."""
        old_fields, new_fields = field_names(change.old), field_names(change.new)
        keeps_values = all((old.type.item or old.type).kind == (new.type.item or new.type).kind for old, new in change.retyped)
        if change.renamed or change.dropped or not keeps_values or not old_fields.items() <= new_fields.items():
            raise CannotAlter("the documents have to be written again")
        definition = await self._definition(self.location(change.old.name))
        if not self._keeps_index(change, definition):
            raise CannotAlter("the index has to be created again")
        await self._adapt(change.new, state, definition)

    async def rebuild_loss(self, change: TableChange) -> RebuildLoss | None:
        if self._keeps_index(change, await self._definition(self.location(change.old.name))):
            return None
        documents = IndexDocuments(change.old)
        async with aclosing(self._pages(change.old)) as pages:
            async for hits in pages:
                if added := {name for hit in hits for name in documents.added_fields(hit, change.former_fields)}:
                    return RebuildLoss(change.old, sorted(added))
        return RebuildLoss(change.old)

    def field_names(self, table: Table) -> list[str]:
        return list(field_names(table).values())

    async def rebuild(self, change: TableChange, state: str) -> None:
        """The index stays searchable, unless its name, its IDs or a field's type changes."""
        old_index, index = self.location(change.old.name), self.location(change.new.name)
        definition = await self._definition(old_index)
        if self._keeps_index(change, definition):
            await self._adapt(change.new, state, definition)
            return
        if index != old_index and await self.inspect(change.new.name) is not None:
            raise ConnectError(f"the index {old_index} cannot become {index}, which exists. Delete {index}, or give the copy another name")
        await self._request("DELETE", _path(old_index))
        self._copies.pop(old_index, None)
        await self._create(change.new, state, definition)

    def _keeps_index(self, change: TableChange, definition: Mapping[str, Any]) -> bool:
        """A mapping keeps the fields of dropped columns too."""
        same_index = self.location(change.old.name) == self.location(change.new.name)
        return same_index and has_same_keys(change) and not _retyped_fields(change.new, definition)

    async def write(self, batch: RowBatch) -> Sequence[Rejection]:
        copy, rejections = await self._copy(batch.table.name), []
        if not copy.version:
            await self._start_epoch(copy, copy.epoch + 1)
        for _ in range(_WRITE_ATTEMPTS_MAX):
            rejected, batch = await self._try_write(copy, batch)
            rejections += rejected
            if not (batch.upserts or batch.deletes):
                break
        return rejections + [Rejection(key, _CONTENDED) for key in (*batch.upserted_keys, *batch.deletes)]

    async def _try_write(self, copy: _Copy, batch: RowBatch) -> tuple[list[Rejection], RowBatch]:
        """Return the rejected changes, and those whose documents another writer has changed meanwhile."""
        if copy.documents is None or copy.documents.table is not batch.table:
            copy.documents = IndexDocuments(batch.table)
        keys = [*batch.upserted_keys, *batch.deletes]
        stored = await self._get(batch.table, copy.documents.ids(keys))
        if any(result["found"] for result in stored):
            # Otherwise a replaced task could have read the documents of its successor, and would overwrite them.
            await self._check_state(copy)
        copy.version += 1
        rejections, conflicts, newest = [], set(), 0
        for rejected in await self._send(copy, copy.documents.actions(batch, copy.version, stored)):
            if rejected.status == HTTPStatus.CONFLICT:
                conflicts.add(rejected.position)
                newest = max(newest, rejected.stored_version or 0)
            elif rejected.is_malformed or rejected.kind == TOO_LARGE:
                rejections.append(Rejection(keys[rejected.position], _problem(rejected.kind, rejected.reason)))
            else:
                raise UnusableIndex(copy.index, rejected.kind, rejected.reason)
        if newest:
            # The index has versions from before the takeover. If they are those of a later task, the state has changed, and this raises.
            await self._start_epoch(copy, newest // _EPOCH_VERSIONS + 1)
        upserts = [row for position, row in enumerate(batch.upserts) if position in conflicts]
        deletes = [key for position, key in enumerate(batch.deletes, len(batch.upserts)) if position in conflicts]
        return rejections, batch._replace(upserts=upserts, deletes=deletes)

    async def _check_state(self, copy: _Copy) -> None:
        stored = await self._request("GET", f"/{STATE_INDEX}/_doc{_path(copy.token)}?_source=false", absent=True)
        if stored is None or _revision(stored) != copy.revision:
            raise RetriableError("another task has written the sink's state in the search cluster")

    async def _send(self, copy: _Copy, lines: Sequence[bytes]) -> list[Rejected]:
        path = f"{_path(copy.alias)}{PATH}&require_alias=true&filter_path=errors,items.*.status,items.*.error"
        rejections: list[Rejected] = []

        async def collect(rejected: Sequence[Rejected]) -> None:
            rejections.extend(rejected)

        try:
            await self._bulk.write(BulkActions(lines, [copy.index] * len(lines), path), collect)
        except (ServerUnreachable, ClusterBusy, UnusableIndex) as error:
            if isinstance(error, UnusableIndex) and error.kind != MISSING_INDEX:
                raise
            raise RetriableError(f"the index {copy.index} cannot be written now: {error}") from error
        return rejections

    async def commit(self, states: Mapping[TableName, str]) -> None:
        for name, state in states.items():
            copy = await self._copy(name)
            if state != copy.state:
                await self._store_state(copy, state)

    async def scan(self, table: Table) -> AsyncGenerator[Sequence[tuple[Key, Any]]]:
        documents = IndexDocuments(table)
        async with aclosing(self._pages(table)) as pages:
            async for hits in pages:
                yield documents.found(hits)

    async def _pages(self, table: Table) -> AsyncGenerator[Sequence[Mapping[str, Any]]]:
        path = _path(self.location(table.name))
        await self._request("POST", f"{path}/_refresh")
        parameters = "&".join(filter(None, (f"scroll={_SCROLL}", await self._whole_source(path))))
        page = await self._request("POST", f"{path}/_search?{parameters}", {"size": PAGE_DOCUMENTS, "sort": ["_doc"]})
        try:
            while hits := _hits(page):
                yield hits
                page = await self._request("POST", "/_search/scroll", {"scroll": _SCROLL, "scroll_id": page["_scroll_id"]})
        finally:
            with suppress(ConnectError, RetriableError):
                await self._request("DELETE", "/_search/scroll", {"scroll_id": page.get("_scroll_id")})

    async def find(self, table: Table, keys: Sequence[Key]) -> Sequence[tuple[Key, Any]]:
        documents = IndexDocuments(table)
        return documents.found([result for result in await self._get(table, documents.ids(keys)) if result["found"]])

    async def _get(self, table: Table, ids: Sequence[str]) -> list[Mapping[str, Any]]:
        """One result for each id. A get by id needs no refresh."""
        index = self.location(table.name)
        path = f"{_path(index)}/_mget?{await self._whole_source(_path(index))}".removesuffix("?")
        results: list[Mapping[str, Any]] = []
        for start in range(0, len(ids), PAGE_DOCUMENTS):
            results += (await self._request("POST", path, {"ids": ids[start : start + PAGE_DOCUMENTS]}))["docs"]
        if any("error" in result for result in results):
            raise RetriableError(f"a shard of the index {index} cannot be read now")
        return results

    async def _whole_source(self, index_path: str) -> str:
        """The query parameter with which this cluster returns all fields of a document, if it needs one."""
        if self._source_parameter is None:
            try:
                await self._request("POST", f"{index_path}/_mget?{_WITH_VECTORS}", {"ids": ["check"]})
                self._source_parameter = _WITH_VECTORS
            except InvalidRequest:
                self._source_parameter = ""
        return self._source_parameter

    def stored_form(self, table: Table) -> Callable[[Row], Any]:
        return IndexDocuments(table).stored_form

    async def _copy(self, name: TableName) -> _Copy:
        index = self.location(name)
        if index not in self._copies:
            await self.inspect(name)
        if index not in self._copies:
            raise RetriableError(f"the index {index} was deleted or replaced")
        return self._copies[index]

    async def _create(self, table: Table, state: str, former: Mapping[str, Any]) -> None:
        """`former` is the definition of the index that this one replaces. What a user has added to it is kept."""
        copy = await self._new_copy(self.location(table.name), state)
        retyped, mapped = _retyped_fields(table, former), former.get("mappings", {}).get("properties", {})
        fields = {name: wanted if name in retyped else mapped.get(name, wanted) for name, wanted in properties(table).items()}
        settings = former.get("settings", {}).get("index", {})
        aliases = {name: alias for name, alias in former.get("aliases", {}).items() if _ALIAS_SUFFIX not in name}
        kept_settings = {name: settings[name] for name in _KEPT_SETTINGS if name in settings}
        if (limit := fields_limit(fields, settings)) is not None:
            kept_settings["mapping"] = kept_settings.get("mapping", {}) | {"total_fields": {"limit": limit}}
        body = {
            "settings": kept_settings,
            "aliases": aliases | {copy.alias: {}},
            "mappings": {"dynamic": False, "_meta": {_META: {"token": copy.token, "types": _types(table)}}, "properties": fields},
        }
        await self._request("PUT", _path(copy.index), body)
        self._copies[copy.index] = copy

    async def _adapt(self, table: Table, state: str, definition: Mapping[str, Any]) -> None:
        """One update of the mapping adds the fields, and switches to a new token with the new state."""
        copy = await self._new_copy(self.location(table.name), state)
        mappings = definition.get("mappings", {})
        added = {name: wanted for name, wanted in properties(table).items() if name not in mappings.get("properties", {})}
        marks = {"token": copy.token, "types": _marks(definition).get("types", {}) | _types(table)}
        if (limit := fields_limit(mappings.get("properties", {}) | added, definition.get("settings", {}).get("index", {}))) is not None:
            await self._request("PUT", f"{_path(copy.index)}/_settings", {"index.mapping.total_fields.limit": limit})
        await self._request("PUT", f"{_path(copy.index)}/_alias{_path(copy.alias)}")
        await self._request(
            "PUT", f"{_path(copy.index)}/_mapping", {"_meta": mappings.get("_meta", {}) | {_META: marks}, "properties": added}
        )
        self._copies[copy.index] = copy
        for alias in definition.get("aliases", {}):
            if alias.startswith(copy.index + _ALIAS_SUFFIX):
                await self._request("DELETE", f"{_path(copy.index)}/_alias{_path(alias)}", absent=True)
                await self._request("DELETE", f"/{STATE_INDEX}/_doc{_path(alias[-_TOKEN_LENGTH:])}", absent=True)

    async def _new_copy(self, index: str, state: str) -> _Copy:
        if await self._request("GET", f"/{STATE_INDEX}/_mapping", absent=True) is None:
            # Another sink can be faster. Any other error recurs with the state.
            with suppress(ConnectError):
                await self._create_state_index()
        former = self._copies.get(index)
        copy = _Copy(index, uuid4().hex[:_TOKEN_LENGTH], epoch=0 if former is None else former.epoch)
        await self._store_state(copy, state)
        return copy

    async def _create_state_index(self) -> None:
        """Elasticsearch Serverless rejects shard and replica settings, and a cluster that balances zones prescribes the replicas."""
        body = {"mappings": {"enabled": False}}
        try:
            await self._request("PUT", f"/{STATE_INDEX}", body | {"settings": {"number_of_shards": 1, "auto_expand_replicas": "0-1"}})
        except InvalidRequest:
            await self._request("PUT", f"/{STATE_INDEX}", body)

    async def _start_epoch(self, copy: _Copy, epoch: int) -> None:
        copy.epoch = epoch
        await self._store_state(copy, copy.state)
        copy.version = epoch * _EPOCH_VERSIONS

    async def _store_state(self, copy: _Copy, state: str | None) -> None:
        document = {"index": copy.index, "epoch": copy.epoch, "state": state}
        stored = await self._request("PUT", f"/{STATE_INDEX}/_doc{_path(copy.token)}?{copy.revision}", document)
        copy.state, copy.revision = state, _revision(stored)

    async def _definition(self, index: str) -> Mapping[str, Any]:
        found = await self._request("GET", _path(index), absent=True)
        if found is None:
            raise RetriableError(f"the index {index} was deleted")
        if index not in found:
            raise ConnectError(f"{index} is an alias or a data stream, but a copy needs an index. Give the copy another name")
        definition: Mapping[str, Any] = found[index]
        return definition

    async def _has_documents(self, index: str) -> bool:
        return bool(_hits(await self._request("POST", f"{_path(index)}/_search?size=1&terminate_after=1&_source=false")))

    async def _request(self, method: str, path: str, body: object = None, *, absent: bool = False) -> Any:
        """The response's JSON. With `absent`, the status 404 gives None."""
        try:
            response = await self._server.ask(method, path, None if body is None else encode_json(body), headers=_JSON)
        except ServerUnreachable as error:
            raise RetriableError(f"the search cluster cannot be used now: {error}") from error
        if absent and response.status == 404:
            return None
        if response.status == 409:
            raise RetriableError("another task has written the sink's state in the search cluster")
        if response.status >= 300:
            error_class = InvalidRequest if response.status == 400 else ConnectError
            raise error_class(
                f"the search cluster rejected {method} {path.partition('?')[0]}: HTTP status {response.status} {response.shown}"
            )
        return decode_json(response.content)


def _path(name: str) -> str:
    return "/" + quote(name, safe="")


def _revision(response: Mapping[str, Any]) -> str:
    return f"if_seq_no={response['_seq_no']}&if_primary_term={response['_primary_term']}"


def _marks(definition: Mapping[str, Any]) -> dict[str, Any]:
    """The index's token, and the `types` with which a sink would have mapped its fields."""
    marks: dict[str, Any] = definition.get("mappings", {}).get("_meta", {}).get(_META, {})
    return marks


def _types(table: Table) -> dict[str, str]:
    fields = field_names(table)
    return {fields[column.name]: field_mapping(column.type)["type"] for column in table.columns}


def _retyped_fields(table: Table, definition: Mapping[str, Any]) -> set[str]:
    former = _marks(definition).get("types", {})
    return {field for field, wanted in _types(table).items() if former.get(field, wanted) != wanted}


def _hits(page: Mapping[str, Any]) -> Sequence[Mapping[str, Any]]:
    if page["timed_out"] or page["_shards"]["successful"] < page["_shards"]["total"]:
        raise RetriableError("some shards of the index did not answer a search")
    hits: Sequence[Mapping[str, Any]] = page["hits"]["hits"]
    return hits


def _problem(kind: str, reason: str) -> str:
    """The cluster's reason quotes the value."""
    if failed := _FAILED_FIELD.search(reason):
        cause = f"its value in {failed[1]} does not fit the field's type {failed[2]}"
    else:
        cause = "it is too large" if kind == TOO_LARGE else f"of a {kind}, such as for a JSON object with a duplicate key"
    return f"The index rejected the document, because {cause}. Change the value, or copy a view that casts or omits the column"
