"""The command topic keeps every command, but a start should cost only what the current definitions cost.

A *summary* lists the commands that are still needed up to some command, and has what the others have left in the state:

    {"lastOffset": 64008, "lastId": "9f..", "commandCount": 32005, "offsets": [0, 4, 6], "retired": {...}, "origins": {...}, ...}

A start replays those three commands, and then follows the topic after offset 64008. A summary is only a cache, and the command topic stays
whole. If the summary is missing, or belongs to another release or another history of the topic, the start replays everything.
Any server may write one, after it has checked that the summary gives its own state. That check holds only for the release that made it.
"""

from __future__ import annotations

import asyncio
import gzip
import hashlib
import logging
import zlib
from bisect import bisect_left
from collections.abc import AsyncGenerator, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace
from typing import Any, Final, NamedTuple, TypeAlias, final

import msgspec

from odradek import __version__
from odradek.base.errors import OdradekError
from odradek.client import ConsumerRecord, NewTopic, TopicPartition
from odradek.client.consumer.newest_records import newest_records
from odradek.services.upstream.source_topics import SourceTopics, next_offset_of
from odradek.sql.engines.adhoc.raw_records import records_at
from odradek.sql.errors import SqlError
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.runtime.server.command_ledger import CommandLedger, Entry
from odradek.sql.runtime.server.left_faults import Ending, LeftFaults, Leftovers
from odradek.sql.runtime.server.retired_ids import RetiredIds
from odradek.sql.runtime.server.settings import INTERNAL_PREFIX
from odradek.sql.runtime.server.state import CommandRecord, Outcome, State, decode_record
from odradek.sql.runtime.server.state_comparison import are_alike

log = logging.getLogger("odradek.sql")

# By command id, the owner and the status of a recent command.
Statuses: TypeAlias = dict[str, tuple[str | None, dict[str, Any]]]
Replay: TypeAlias = Callable[[State, CommandRecord], Outcome]

# A new summary has to save this many commands, and this share of the needed ones. The latter pays for its check.
SAVED_MIN: Final = 50
_SAVED_SHARE_MIN: Final = 0.25
# A server that was down deletes the local state of this many queries that were terminated meanwhile.
RETIRED_MAX: Final = 1_000
_KEY: Final = b"summary"
_TOPIC_SETTINGS: Final = {"cleanup.policy": "compact", "segment.bytes": str(8 << 20)}


class Summary(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """It covers the commands up to the one with `last_id`. `digest` identifies those at `offsets`."""

    release: str
    last_offset: int
    last_id: str
    command_count: int
    offsets: list[int]
    digest: str
    # A check has failed, so the commands before this offset all count as needed.
    all_before: int = 0
    retired: dict[str, bool]
    view_names: list[str]
    origins: dict[str, frozenset[str]]
    left_faults: dict[str, LeftFaults] = {}
    endings: dict[str, Ending] = {}
    statuses: Statuses

    def prepared(self, state: State, record: CommandRecord) -> State:
        """The state to which a needed command is applied. A running query has avoided only ids that are still in use, or retired."""
        return replace(state, command_count=record.sequence, retired=self.retired)

    def completed(self, state: State) -> State:
        """Add what the omitted commands have left to the state after the needed ones."""
        leftovers = Leftovers(self.left_faults, self.endings)
        return replace(state, command_count=self.command_count, retired=self.retired, origins=self.origins, leftovers=leftovers)


class Replayed(NamedTuple):
    """What an engine has after the command at `offset`."""

    offset: int
    id: str
    state: State
    statuses: Statuses


@final
class CommandSummaries:
    """The summaries of one history of a command topic. The owner adds each command that it applies to `ledger` and `retired_ids`."""

    def __init__(self, cluster: Cluster, command_topic: str, log_topic: str) -> None:
        self.topic = f"{cluster.settings.topic_prefix}_command_summary"
        self.ledger = CommandLedger()
        self.retired_ids = RetiredIds(cluster.settings.topic_prefix)
        self._cluster = cluster
        self._commands = TopicPartition(command_topic, 0)
        self._log_topic = log_topic
        self._all_before = 0
        # `save` does nothing until the ledger has this many entries.
        self._due_count = SAVED_MIN

    async def load(self) -> Summary | None:
        """Return the latest summary, if there is one. Raises SqlError and ClientError."""
        if not await self._cluster.partitions([self.topic]):
            return None
        records = [record async for record in newest_records(self._cluster.admin, [self.topic], self._cluster.timeout_s)]
        if not records:
            return None
        try:
            summary = msgspec.json.decode(gzip.decompress(records[-1].value or b""), type=Summary)
        except (OSError, EOFError, zlib.error, msgspec.DecodeError) as error:
            raise SqlError(f"the last record of {self.topic} is not a summary: {error}") from error
        if summary.release != __version__:
            raise SqlError(f"release {summary.release} has written it")
        self._all_before = summary.all_before
        self.retired_ids.add_view_names(summary.view_names)
        return summary

    async def commands(self, summary: Summary) -> AsyncGenerator[tuple[ConsumerRecord, CommandRecord]]:
        """Yield the needed commands. Raises ClientError, and SqlError if the summary belongs to another history, possibly at the end."""
        topics, partition = SourceTopics(self._cluster.admin), self._commands
        needed, ids, last_id = set(summary.offsets), [], None
        is_long_enough = summary.last_offset < (await self._cluster.poll_stable_offsets([partition]))[partition]
        unread = sorted({*needed, summary.last_offset}) if is_long_enough else []
        while unread:
            (read,) = await topics.fetch({partition: range(unread[0], unread[-1] + 1)})
            for stored in records_at(read, unread):
                record = decode_record(stored.value)
                last_id = record.id
                if stored.offset in needed:
                    ids.append(record.id)
                    yield stored, record
            del unread[: bisect_left(unread, next_offset_of(read))]
        if last_id != summary.last_id or _digest(ids) != summary.digest:
            raise SqlError("it belongs to another history of the command topic")

    async def save(self, replayed: Replayed, replay: Replay) -> None:
        """Write a summary if enough commands are obsolete. `replayed` must follow the ledger's last entry. `replay` runs in a thread."""
        entries = list(self.ledger.entries)
        if len(entries) < self._due_count:
            return
        needed = self.ledger.needed(self._all_before, keeps_revisions=False)
        saved_min = max(SAVED_MIN, round(_SAVED_SHARE_MIN * len(needed)))
        if len(entries) - len(needed) < saved_min:
            self._due_count = len(entries) + SAVED_MIN // 5
            return
        # A failed attempt is repeated only after further commands.
        self._due_count = len(entries) + saved_min
        with_revisions = self.ledger.needed(self._all_before, keeps_revisions=True)
        candidates = [(needed, self._all_before), (with_revisions, self._all_before), (entries, replayed.offset + 1)]
        try:
            for needed, all_before in candidates:
                summary = await self._summary_of(replayed, needed, all_before)
                if await self._gives_state(summary, replayed.state, replay):
                    break
                log.info("some commands cannot be omitted, so each start replays them", extra={"offset": replayed.offset})
            else:
                raise SqlError("its commands do not give this server's definitions")
            await self._write(summary)
        except (OdradekError, TimeoutError) as error:
            log.warning(
                "the summary of the commands cannot be stored, so a start takes longer",
                extra={"topic": self.topic, "reason": str(error) or "timed out"},
            )
            return
        self._all_before = summary.all_before
        self.ledger.forget({entry.offset for entry in entries} - {entry.offset for entry in needed})
        self._due_count = len(needed) + saved_min

    async def _summary_of(self, replayed: Replayed, needed: Sequence[Entry], all_before: int) -> Summary:
        state, topics = replayed.state, await self._cluster.topic_names()
        recent = set(list(state.retired)[-RETIRED_MAX:])
        kept = recent | await self._cluster.applications_with_remains(state.retired, topics)
        kept |= self.retired_ids.contested(state, replayed.offset)
        return Summary(
            release=__version__,
            last_offset=replayed.offset,
            last_id=replayed.id,
            command_count=state.command_count,
            offsets=[entry.offset for entry in needed],
            digest=_digest(entry.id for entry in needed),
            all_before=all_before,
            retired={application_id: has_subjects for application_id, has_subjects in state.retired.items() if application_id in kept},
            view_names=sorted(self.retired_ids.view_names),
            origins=live_origins(state.origins, {*topics, *(source.topic for source in state.catalog.sources.values())}, self._log_topic),
            left_faults={topic: faults for topic, faults in state.leftovers.faults.items() if topic in topics},
            endings={application_id: ending for application_id, ending in state.leftovers.endings.items() if application_id in kept},
            statuses=replayed.statuses,
        )

    async def _gives_state(self, summary: Summary, expected: State, replay: Replay) -> bool:
        state = State()
        async with aclosing(self.commands(summary)) as commands:
            async for _, record in commands:
                try:
                    state = (await asyncio.to_thread(replay, summary.prepared(state, record), record)).state
                except Exception:
                    # It depends on an omitted command, and the planner can fail in any way on a state that never existed.
                    return False
        return await asyncio.to_thread(are_alike, definitions_of(state), definitions_of(expected))

    async def _write(self, summary: Summary) -> None:
        cluster = self._cluster
        async with asyncio.timeout(cluster.timeout_s):
            if not await cluster.partitions([self.topic]):
                await cluster.create_topic(self.topic, NewTopic(1, await cluster.internal_replicas(), _TOPIC_SETTINGS))
            await cluster.producer.send(self.topic, gzip.compress(msgspec.json.encode(summary)), key=_KEY, partition=0)


def definitions_of(state: State) -> State:
    """The part of a state that only the needed commands build. A terminated query's statement stays until some later command."""
    statements = {key: value for key, value in state.statements.items() if state.catalog.noun(key[1]) or key[1] in state.deployments}
    return replace(state, command_count=0, retired={}, origins={}, leftovers=Leftovers(), statements=statements)


def live_origins(origins: Mapping[str, frozenset[str]], topics: Collection[str], log_topic: str) -> dict[str, frozenset[str]]:
    """The origins of these topics, directly or not. The processing log inherits the others, because it may quote their records."""
    found: dict[str, frozenset[str]] = {}
    pending = list(topics)
    while pending:
        topic = pending.pop()
        if topic in origins and topic not in found:
            found[topic] = origins[topic]
            pending += origins[topic]
    quoted = {read for topic in origins if topic not in found or topic == log_topic for read in origins[topic]}
    existing = frozenset(topic for topic in quoted if topic in topics or topic.startswith(INTERNAL_PREFIX))
    return found | {log_topic: existing} if existing else found


def _digest(command_ids: Iterable[str]) -> str:
    return hashlib.sha256(" ".join(command_ids).encode()).hexdigest()
