"""The single authority over background work on one log (`LogCleanerManager.java` does this for the cleaner and retention).

Background work spans many turns of the event loop and touches the log's files from threads or another process. It therefore holds a
`Lease` from the log's `LogOwner` for as long as it runs:

- Cleaning rewrites segments, so it runs alone.
- Retention, tiering and a move between log directories may run together. Retention only removes the oldest segments, and the other two
  only read segments and tolerate that removal. A throttled move or an unreachable remote store thus never delays retention.
- Leases are granted in the order of their requests, so back-to-back cleanings cannot starve retention.
- Truncation, deletion and a disk failure cannot wait. They revoke every lease before they change a file. A revoked holder must not
  change the log again, but it keeps its position until it releases the lease, because its threads may still be running.

Only the event loop uses these objects.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, auto
from typing import Self, final


class Work(Enum):
    """The kinds of background work on a log."""

    CLEANING = auto()
    RETENTION = auto()
    TIERING = auto()
    MOVE = auto()


class Revocation(Enum):
    """Why a lease is revoked."""

    # Other work needs the log, or the work is no longer wanted. The files stay as they are, so the holder may finish its current step.
    PREEMPTED = auto()
    # The log is about to be truncated. Other records may then have the same offsets.
    TRUNCATED = auto()
    # The log is about to be deleted, or its disk has failed. Its paths may soon belong to another log.
    OFFLINE = auto()


@final
class Lease:
    """A request to work on a log, and the permission once it `is_granted`. Leaving a `with` block releases it.

    The `listeners` are called synchronously at every revocation, before the log changes.
    """

    __slots__ = ("_owner", "is_revoked", "listeners", "work")

    def __init__(self, owner: LogOwner, work: Work) -> None:
        self._owner = owner
        self.work = work
        self.is_revoked = False
        self.listeners: list[Callable[[Revocation], None]] = []

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exception: object) -> None:
        self.release()

    @property
    def is_granted(self) -> bool:
        """Whether all conflicting leases that were requested earlier have been released."""
        for earlier in self._owner.leases:
            if earlier is self:
                return True
            if Work.CLEANING in (earlier.work, self.work):
                return False
        return False

    def revoke(self, reason: Revocation) -> None:
        """Stop the holder.

        Raises:
            OSError: the holder could not put its files in order for a truncation. The truncation must not happen, and can be retried.
        """
        self.is_revoked = True
        for listener in list(self.listeners):
            listener(reason)

    def release(self) -> None:
        """End the work, or withdraw the request."""
        self._owner.leases = tuple(lease for lease in self._owner.leases if lease is not self)


@final
class LogOwner:
    """The leases of one log, granted or waiting, in the order of their requests."""

    __slots__ = ("leases", "revocations_count")

    def __init__(self) -> None:
        self.leases: tuple[Lease, ...] = ()
        # A reader without a lease compares this before and after it reads.
        self.revocations_count = 0

    @property
    def is_being_cleaned(self) -> bool:
        return bool(self.leases) and self.leases[0].work is Work.CLEANING

    def request(self, work: Work) -> Lease:
        """Queue a lease. The caller must release it, whether or not it is ever granted."""
        lease = Lease(self, work)
        self.leases += (lease,)
        return lease

    def preempt_cleaning(self) -> None:
        """Stop a cleaning that is running or waiting. Only time is lost: the next cleaning repeats the work."""
        for lease in self.leases:
            if lease.work is Work.CLEANING:
                lease.revoke(Revocation.PREEMPTED)

    def revoke_all(self, reason: Revocation) -> None:
        """Revoke every lease; see `Lease.revoke`."""
        self.revocations_count += 1
        for lease in self.leases:
            lease.revoke(reason)
