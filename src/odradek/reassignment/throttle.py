"""Throttles the moves of an operation, and afterwards restores the operator's settings.

The changes are recorded before they are made, so that the next command can undo them after an interruption. A throttle without a record
is never removed. The records are stored in the cluster (`throttle_records`), or in a local file if the cluster does not allow that.

Concurrent commands of one user on one machine share a lock, and the last one to finish undoes the changes of all. A command elsewhere
cannot distinguish them from interrupted ones while no partition is moving, so a running command sets a removed throttle again.
"""

from __future__ import annotations

import asyncio
import fcntl
import json
import os
import secrets
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import asdict
from pathlib import Path
from typing import BinaryIO, Final, TypeVar, final
from urllib.parse import quote

from odradek.balancer.moves import DiskMove, Move
from odradek.base.error_codes import ErrorCode
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.config_calls import Resource
from odradek.client.admin.core.replication_throttle import (
    RATE_NAMES,
    REPLICAS_NAMES,
    ChangesByName,
    SettingsByName,
    ThrottleChanges,
    is_applied,
    restored_rates,
)
from odradek.client.connection.core.keyed_call import Outcomes
from odradek.client.errors import BrokerError, ClientError, UnknownBroker
from odradek.config.broker.dynamic import REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND
from odradek.config.resource_type import ConfigSource, ResourceType
from odradek.reassignment.errors import OperationFailed
from odradek.reassignment.throttle_records import (
    SETTLE_CHECKS_MAX,
    SETTLE_PAUSE_S,
    is_unavailable,
    new_records,
    read_records,
    write_records,
)

# A broker can briefly list a reassignment that has finished.
CHECKS_MAX: Final = 4
PAUSE_S: Final = 1.0
# How often a running command checks that its throttle has not been removed.
WATCH_PAUSE_S: Final = 2.0
V = TypeVar("V")
_DISK_RATE_NAME: Final = REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name
_OWN_SOURCES: Final = frozenset({ConfigSource.DYNAMIC_BROKER, ConfigSource.TOPIC})


@final
class Throttle:
    """The throttle that this command, or an interrupted earlier one, has set on a cluster."""

    def __init__(self, admin: AdminClient, cluster_id: str, on_warning: Callable[[str], None]) -> None:
        """Raises:
        OperationFailed: the saved changes cannot be read.
        """
        self._admin = admin
        self._on_warning = on_warning
        self._path = _state_path(cluster_id)
        self._local = _load(self._path)
        self._is_saved = True
        # The cluster's records when this command last set its throttle, which may rely on any of them.
        self._records: dict[str, ThrottleChanges] = {}
        self._lock = _FileLock(self._path, ".lock")

    @property
    def is_set(self) -> bool:
        return bool(self._records) or not self._local.is_empty

    async def recorded_topics(self) -> set[str]:
        """The topics that a running or an interrupted command has throttled."""
        return {topic for changes in self._history(await self._stored_records()) for topic in changes.added_replicas}

    def close(self) -> None:
        """Release the lock, so that another command can remove the throttle."""
        self._lock.release()

    async def apply(self, moves: Sequence[Move], disk_moves: Sequence[DiskMove], broker_ids: Collection[int], bytes_per_s: int) -> None:
        """Limit the replication traffic of `moves`, and the disk traffic of `disk_moves`, on each broker.

        Raises:
            ClientError: a broker or the controller rejected the change.
        """
        await self._lock.acquire(fcntl.LOCK_SH)
        # Each command may read the file and write it back, so only one may do that at a time.
        editing = _FileLock(self._path, ".edit-lock")
        try:
            await editing.acquire(fcntl.LOCK_EX)
            await self._apply(moves, disk_moves, broker_ids, bytes_per_s)
        finally:
            editing.release()

    async def _apply(self, moves: Sequence[Move], disk_moves: Sequence[DiskMove], broker_ids: Collection[int], bytes_per_s: int) -> None:
        copying = {str(move.broker_id) for move in disk_moves}
        current = {
            broker: {name: value for name, value in found.items() if name != _DISK_RATE_NAME or broker in copying}
            for broker, found in (await self._read(ResourceType.BROKER, [str(one) for one in broker_ids])).items()
        }
        topics = await self._read(ResourceType.TOPIC, {move.partition.topic for move in moves})
        # The records are read after the settings, so they explain every rate that another command has written.
        self._records = await self._stored_records()
        self._reload()
        changes = ThrottleChanges()
        rates = changes.set_rates(current, bytes_per_s, self._history(self._records))
        replicas = changes.add_replicas(topics, [move for move in moves if move.partition.topic in topics])
        await self._record(changes)
        await self._write(ResourceType.BROKER, rates)
        await self._write(ResourceType.TOPIC, replicas)

    async def _record(self, changes: ThrottleChanges) -> None:
        try:
            records = new_records(changes, await read_records(self._admin), secrets.token_hex(4))
            await write_records(self._admin, records)
            self._records |= records
        except ClientError as error:
            if not is_unavailable(error):
                raise
            self._on_warning(
                "the previous throttle settings are not recorded in the cluster, so after an interruption only this user "
                f"on this machine can restore them: {error}"
            )
            self._local.merge(changes)
            self._save()

    async def keep(self, moves: Sequence[Move], disk_moves: Sequence[DiskMove], bytes_per_s: int, stop: asyncio.Event) -> None:
        """Apply the throttle again whenever a command on another machine has removed it, until `stop` is set."""
        is_removed = False
        while self._records or is_removed:
            with suppress(TimeoutError):
                async with asyncio.timeout(WATCH_PAUSE_S):
                    await stop.wait()
                return
            try:
                stored = await read_records(self._admin)
                is_removed = is_removed or any(stored.get(name) != record for name, record in self._records.items())
                if is_removed:
                    await self.apply(moves, disk_moves, await live_brokers(self._admin), bytes_per_s)
                    self._on_warning("another command removed the throttle; it is set again")
                    is_removed = False
            except ClientError as error:
                self._on_warning(f"cannot verify that the throttle is still set; retrying: {error}")

    async def remove(self) -> list[str]:
        """Undo the changes unless another command uses them or a throttled partition is still moving. Returns notes for the user.

        Raises:
            ClientError: a broker or the controller rejected the change.
        """
        try:
            self._reload()
            if not self.is_set and not await self._stored_records():
                return []
            if not self._lock.try_acquire(fcntl.LOCK_EX):
                return ["the throttle stays because another running command uses it; that command removes it"]
            self._reload()
            # A broker with stale metadata may not list this command's records.
            records = self._records | await self._stored_records()
            try:
                return await self._undo(records)
            except UnknownBroker:
                # That broker has just been fenced, so the second attempt skips it.
                return await self._undo(records)
        except ClientError as error:
            if self.is_set or not is_unavailable(error):
                raise
            return [f"the throttle of an earlier command stays, because this user may not remove it: {error}"]
        finally:
            self.close()

    async def _undo(self, records: dict[str, ThrottleChanges]) -> list[str]:
        history, changes = self._history(records), ThrottleChanges()
        for earlier in history:
            changes.merge(earlier)
        for _ in range(CHECKS_MAX):
            if not await self._is_moving(changes):
                break
            await asyncio.sleep(PAUSE_S)
        else:
            return ["the throttle stays because throttled partitions are still moving; the next drain or balance removes it"]
        denied = await self._restore_topics(changes, sorted(changes.added_replicas))
        described = (await self._admin.describe_topics(None)).topics
        brokers = (await self._admin.describe_cluster()).brokers
        fenced = {str(broker_id) for broker_id, broker in brokers.items() if broker.is_fenced}
        # Kafka before 4.0 does not list a broker that is down, but its replicas show that it is expected to return.
        holders = {one for topic in described.values() for found in topic.partitions.values() for one in found.replica_ids}
        fenced.update(map(str, holders - brokers.keys()))
        live = changes.written_rates.keys() & set(map(str, brokers)) - fenced
        await self._write(ResourceType.BROKER, restored_rates(history, await self._read(ResourceType.BROKER, live)))
        down = sorted(changes.written_rates.keys() & fenced)
        self._local = self._local.limited_to(down, denied)
        self._save()
        await write_records(self._admin, {name: left for name, one in records.items() if (left := one.limited_to(down, denied)) != one})
        self._records = {}
        return [
            *(f"broker {broker} is down and keeps the throttle rate; the next drain or balance restores it" for broker in down),
            *(f"topic {topic} keeps its throttled replicas, because this user may not change its settings" for topic in denied),
        ]

    async def _is_moving(self, changes: ThrottleChanges) -> bool:
        """Whether a reassignment or a move between disks still needs the throttle."""
        if any(map(changes.covers, await self._admin.reassignments())):
            return True
        copying = {int(broker) for broker, rates in changes.written_rates.items() if _DISK_RATE_NAME in rates}
        if not copying:
            return False
        described = await self._admin.log_directories.describe(copying.intersection(await live_brokers(self._admin)))
        directories = [one for of_broker in described.all().values() for one in of_broker.values()]
        return any(files.is_moving_here for one in directories for files in one.replicas.values())

    async def _restore_topics(self, changes: ThrottleChanges, topics: list[str]) -> list[str]:
        """Remove the added replicas. Returns the topics that this user may not change, which another user has throttled."""
        try:
            await self._write(ResourceType.TOPIC, changes.restored_replicas(await self._read(ResourceType.TOPIC, topics)))
            await self._write(ResourceType.TOPIC, changes.emptied_lists(await self._read(ResourceType.TOPIC, topics)))
        except BrokerError as error:
            if error.code != ErrorCode.TOPIC_AUTHORIZATION_FAILED:
                raise
            return topics if len(topics) == 1 else [topic for topic in topics if await self._restore_topics(changes, [topic])]
        return []

    async def _stored_records(self) -> dict[str, ThrottleChanges]:
        try:
            return await read_records(self._admin)
        except ClientError as error:
            if not is_unavailable(error):
                raise
            return {}

    def _history(self, records: dict[str, ThrottleChanges]) -> list[ThrottleChanges]:
        return [self._local, *(records[name] for name in sorted(records))]

    async def _read(self, kind: ResourceType, names: Collection[str]) -> SettingsByName:
        """The throttle settings that are set on the resources themselves. One whose value the broker hides is omitted and never changed."""
        wanted = (*RATE_NAMES, _DISK_RATE_NAME) if kind is ResourceType.BROKER else REPLICAS_NAMES
        described = _of_existing(await self._admin.settings.describe([Resource(kind, name) for name in names], wanted, is_monotonic=True))
        found: dict[str, dict[str, str | None]] = {}
        for resource, settings in described.items():
            own = {name: one.value for name, one in settings.items() if one.source in _OWN_SOURCES}
            found[resource.name] = {name: own.get(name) for name in wanted if own.get(name, "") is not None}
        return found

    async def _write(self, kind: ResourceType, changes: ChangesByName) -> None:
        """Change the settings and wait until they are visible, so that a later read does not mistake old values for the operator's."""
        _of_existing(await self._admin.settings.alter({Resource(kind, name): settings for name, settings in changes.items()}))
        for _ in range(SETTLE_CHECKS_MAX):
            current = await self._read(kind, changes)
            if all(is_applied(changes[name][key], found[key]) for name, found in current.items() for key in found.keys() & changes[name]):
                return
            await asyncio.sleep(SETTLE_PAUSE_S)

    def _reload(self) -> None:
        if self._is_saved:
            self._local = _load(self._path)

    def _save(self) -> None:
        try:
            _store(self._path, self._local)
            self._is_saved = True
        except OSError as error:
            self._is_saved = False
            if not self._local.is_empty:
                self._on_warning(f"if this command is interrupted, remove its throttle by hand: it cannot be saved: {error}")


@final
class _FileLock:
    """A lock next to the state file. It never blocks if that folder is not writable, which `Throttle._save` warns about."""

    def __init__(self, state_path: Path | None, suffix: str) -> None:
        self._path = None if state_path is None else state_path.with_suffix(suffix)
        self._file: BinaryIO | None = None

    async def acquire(self, mode: int) -> None:
        while not self.try_acquire(mode):
            await asyncio.sleep(SETTLE_PAUSE_S)

    def try_acquire(self, mode: int) -> bool:
        """Returns False only if another command holds the lock."""
        if self._path is None:
            return True
        with suppress(OSError):
            if self._file is None:
                self._path.parent.mkdir(parents=True, exist_ok=True)
                self._file = self._path.open("a+b")
            try:
                fcntl.flock(self._file, mode | fcntl.LOCK_NB)
            except BlockingIOError:
                return False
        return True

    def release(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None


async def live_brokers(admin: AdminClient) -> list[int]:
    """The brokers whose rates can be changed."""
    return [broker_id for broker_id, broker in (await admin.describe_cluster()).brokers.items() if not broker.is_fenced]


def _of_existing(outcomes: Outcomes[Resource, V]) -> dict[Resource, V]:
    """The results, without those of deleted topics, which have no throttle to set or remove.

    Raises:
        ClientError: a resource failed for another reason.
    """
    for error in outcomes.refused.values():
        if not (isinstance(error, BrokerError) and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION):
            raise error
    return outcomes.done


def _state_path(cluster_id: str) -> Path | None:
    """The file in `$XDG_STATE_HOME/odradek` or `~/.local/state/odradek`; None for a user without a home directory."""
    base = os.environ.get("XDG_STATE_HOME", "")
    try:
        folder = Path(base) if base.startswith("/") else Path.home() / ".local" / "state"
    except RuntimeError:
        return None
    return folder / "odradek" / f"throttle-{quote(cluster_id, safe='')}.json"


def _load(path: Path | None) -> ThrottleChanges:
    if path is None or not os.path.exists(path):  # Path.exists raises where the folder is not accessible
        return ThrottleChanges()
    try:
        return ThrottleChanges(**json.loads(path.read_text()))
    except (OSError, ValueError, TypeError) as error:
        raise OperationFailed(
            f"cannot read {path}, which records the throttle of an interrupted command: {error}",
            help_line="check the replication.throttled settings of the brokers and topics, then delete the file",
        ) from error


def _store(path: Path | None, changes: ThrottleChanges) -> None:
    if path is None:
        raise FileNotFoundError("this user has no home directory, and XDG_STATE_HOME is not set")
    if changes.is_empty:
        path.unlink(missing_ok=True)
        return
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_suffix(".new")
    unfinished.write_text(json.dumps(asdict(changes)))
    unfinished.replace(path)
