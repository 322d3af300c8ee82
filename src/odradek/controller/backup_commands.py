"""Decides the commands that change a backup's lease (`metadata/backup_leases.py`). Each is idempotent, and a late one changes nothing."""

from __future__ import annotations

from collections.abc import Sized
from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused
from odradek.base.identifiers import Uuid
from odradek.metadata.backup_leases import BackupLease, backup_leases, backup_windows, lease_key, window_record
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_offsets import lease_offset_records
from odradek.metadata.standby_state import value_record
from odradek.protocol.standby import BACKUP_ARCHIVED, BACKUP_STORE_FAILS, BACKUP_TAKEOVER_MS, Json

BACKUPS_MAX: Final = 8
TEXT_LENGTH_MAX: Final = 1_000
COMMAND_WORDS_MAX: Final = 6


def configure(image: MetadataImage, command: Json, now_ms: int) -> list[MetadataRecord]:
    """Store a backup's URL, its window, and why a service cannot start it. This keeps no tombstones, and leaves the lease to any writer.

    With `is_inherited`, the window does not replace a stored one.
    """
    url = _text(command["url"])
    key, leases = lease_key(url), backup_leases(image)
    lease = leases.get(key)
    if lease is None:
        _require_free_slot(leases)
        lease = BackupLease(url, int(command["interval_ms"]), now_ms, "", is_expired=True)
    if command["problem"] and not _is_held(lease, now_ms) and lease.problem != command["problem"][:TEXT_LENGTH_MAX]:
        lease = _with_problem(lease, command)
    records: list[MetadataRecord] = [] if lease == leases.get(key) else [lease.record()]
    window_ms, stored_ms = command["window_ms"], backup_windows(image).get(key)
    if window_ms not in (None, stored_ms) and (stored_ms is None or not command["is_inherited"]):
        if not isinstance(window_ms, int) or window_ms <= 0:
            raise ValueError("a positive window")
        records.append(window_record(key, window_ms))
    return records


def claim(image: MetadataImage, command: Json, now_ms: int) -> list[MetadataRecord]:
    """Give the lease to a writer, unless another one still renews it and can use its store."""
    url, writer = _text(command["url"]), _text(command["writer"])
    leases = backup_leases(image)
    present = leases.get(lease_key(url))
    claimed = BackupLease(url, int(command["interval_ms"]), now_ms, writer)
    if present is None:
        _require_free_slot(leases)
        return [claimed.record()]
    if present.writer == writer:
        return []
    if _is_held(present, now_ms) and present.problem_kind != BACKUP_STORE_FAILS:
        raise RequestRefused(ErrorCode.POLICY_VIOLATION, "Another service writes this backup.")
    claimed = _with_earlier_problem(claimed, present)
    claimed = claimed._replace(head=present.head, point_ms=present.point_ms, incomplete_point_ms=present.incomplete_point_ms)
    return [claimed._replace(damaged_ms=present.damaged_ms).record()]


def renew(image: MetadataImage, command: Json, now_ms: int) -> list[MetadataRecord]:
    """A renewal without `ends` comes from a writer that is still starting, and leaves the last entry as it is."""
    key = command["cluster_id"]
    lease = backup_leases(image).get(key)
    if lease is None or not lease.writer or lease.writer != command["writer"]:
        raise RequestRefused(ErrorCode.POLICY_VIOLATION, "This service no longer has the backup's lease.")
    if int(command["number"]) <= lease.number:
        return []
    writer = "" if command["is_released"] else lease.writer
    renewed = _with_problem(lease._replace(renewed_ms=now_ms, writer=writer, number=int(command["number"])), command)
    lease = renewed if "ends" in command or renewed.problem else _with_earlier_problem(renewed, lease)
    if command.get("point_ms") is not None:
        lease = lease._replace(point_ms=int(command["point_ms"]), incomplete_point_ms=None)
    if command.get("incomplete_point_ms") is not None:
        lease = lease._replace(incomplete_point_ms=int(command["incomplete_point_ms"]))
    if command.get("has_found_damage"):
        lease = lease._replace(damaged_ms=now_ms)
    elif _has_damage_expired(lease, backup_windows(image).get(key)):
        lease = lease._replace(damaged_ms=None)
    if "ends" not in command:
        return [lease.record()]
    lease = lease._replace(other_histories_count=int(command.get("other_histories_count", 0)))
    ends = {Uuid(bytes.fromhex(topic)): [int(end) for end in offsets] for topic, offsets in command["ends"].items()}
    return [lease._replace(head=_text(command["head"])).record(), *lease_offset_records(image, key, ends)]


def forget(image: MetadataImage, command: Json, now_ms: int) -> list[MetadataRecord]:
    """With `is_forced`, a running service loses the lease, and claims a new one that has no last entry. So the window stays."""
    lease = backup_leases(image).get(lease_key(_text(command["url"])))
    if lease is None:
        return []
    if _is_held(lease, now_ms) and not command.get("is_forced"):
        raise RequestRefused(ErrorCode.POLICY_VIOLATION, "A service still writes this backup. Stop it first.")
    key = lease_key(lease.url)
    records = _removal_records(image, key)
    if key in backup_windows(image) and not command.get("is_forced"):
        records.append(window_record(key, None))
    return records


def removal_records(image: MetadataImage) -> list[MetadataRecord]:
    """For a cluster that becomes a standby or a fork, and so is not the one that the backups have."""
    records = [record for key in backup_leases(image) for record in _removal_records(image, key)]
    return [*records, *(window_record(key, None) for key in backup_windows(image))]


def expiry_records(image: MetadataImage, now_ms: int, lease_ms: int) -> list[MetadataRecord]:
    """End the leases that were not renewed. Tombstones may then be removed, so those backups cannot continue from their last entries."""
    records: list[MetadataRecord] = []
    for key, lease in backup_leases(image).items():
        if not lease.is_expired and now_ms - lease.renewed_ms > max(lease_ms, BACKUP_TAKEOVER_MS):
            records += [lease._replace(writer="", head="", is_expired=True).record(), *lease_offset_records(image, key, {})]
    return records


def _with_problem(lease: BackupLease, command: Json) -> BackupLease:
    words = [_text(word) for word in command.get("problem_command", ())]
    if len(words) > COMMAND_WORDS_MAX:
        raise ValueError(f"a command of at most {COMMAND_WORDS_MAX} words")
    kind = _text(command.get("problem_kind", ""))
    return lease._replace(problem=command["problem"][:TEXT_LENGTH_MAX], problem_kind=kind, problem_command=words)


def _with_earlier_problem(lease: BackupLease, earlier: BackupLease) -> BackupLease:
    """A starting writer has not looked for archived objects yet, and a failure may have hidden them. So the status must not become ok."""
    if earlier.problem_kind not in ("", BACKUP_STORE_FAILS, BACKUP_ARCHIVED):
        return lease
    # With the first kind, another service would take over.
    kind = "" if earlier.problem_kind == BACKUP_STORE_FAILS else earlier.problem_kind
    return lease._replace(problem=earlier.problem, problem_kind=kind, problem_command=earlier.problem_command)


def _has_damage_expired(lease: BackupLease, window_ms: int | None) -> bool:
    if lease.damaged_ms is None or lease.point_ms is None or window_ms is None:
        return False
    return lease.point_ms - lease.damaged_ms > window_ms


def _is_held(lease: BackupLease, now_ms: int) -> bool:
    return bool(lease.writer) and abs(now_ms - lease.renewed_ms) < BACKUP_TAKEOVER_MS


def _require_free_slot(leases: Sized) -> None:
    if len(leases) >= BACKUPS_MAX:
        message = f"The cluster already has {BACKUPS_MAX} backups. Remove one with `odradek backup forget`."
        raise RequestRefused(ErrorCode.INVALID_CONFIG, message)


def _removal_records(image: MetadataImage, key: str) -> list[MetadataRecord]:
    return [value_record(key, None), *lease_offset_records(image, key, {})]


def _text(value: object) -> str:
    if not isinstance(value, str) or len(value) > TEXT_LENGTH_MAX:
        raise ValueError(f"a text of at most {TEXT_LENGTH_MAX} characters")
    return value
