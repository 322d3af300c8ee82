"""Handles `log_dirs` in `kafka-reassign-partitions`: moves replicas between the log directories of a broker (KIP-113)."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Collection, Iterator, Mapping
from typing import Final, NamedTuple

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.errors import BrokerError
from odradek.config.broker.dynamic import REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND

RATE_NAME: Final = REPLICA_ALTER_LOG_DIRS_IO_MAX_BYTES_PER_SECOND.name
# A broker needs a short time to create a newly assigned replica.
RETRY_S: Final = 0.1

Directories = Mapping[Replica, str]


class MovesRefused(OdradekError):
    """A replica cannot be moved to the requested directory."""


class Place(NamedTuple):
    """A replica's current directory, and the directory of its future replica."""

    current: str | None
    future: str | None


async def places_of(admin: AdminClient, replicas: Collection[Replica]) -> dict[Replica, Place]:
    """Return the directories of each replica. Both are None if no log directory has the replica."""
    found = dict.fromkeys(replicas, Place(None, None))
    by_broker = (await admin.log_directories.describe({replica.broker_id for replica in replicas})).all()
    for replica, place in found.items():
        for path, directory in by_broker[replica.broker_id].items():
            files = directory.replicas.get(replica.partition)
            if files is not None:
                place = place._replace(future=path) if files.is_moving_here else place._replace(current=path)
        found[replica] = place
    return found


async def limit_moves(admin: AdminClient, broker_ids: Collection[int], bytes_per_s: int) -> None:
    """Set the throttle for log directory moves on each broker."""
    (await admin.alter_broker_settings(broker_ids, {RATE_NAME: str(bytes_per_s)})).all()
    print(f"The replica-alter-dir throttle limit was set to {bytes_per_s} B/s")


async def begin_moves(admin: AdminClient, directories: Directories, timeout_s: float) -> None:
    """Start moving the replicas to these directories.

    Raises:
        MovesRefused: a broker does not have the directory, or does not have the replica before the timeout.
    """
    left = dict(directories)
    deadline_s = time.monotonic() + timeout_s
    while left:
        outcomes = await admin.log_directories.move(left)
        for replica, error in outcomes.refused.items():
            if not isinstance(error, BrokerError) or error.code != ErrorCode.REPLICA_NOT_AVAILABLE:
                raise MovesRefused(f"Failed to alter dir for {_name(replica)}: {error}")
        for replica in sorted(outcomes.done):
            # Kafka ends this line with a space.
            which = f"replica {replica.partition} with broker {replica.broker_id}"
            print(f"Successfully started moving log directory to {left.pop(replica)} for {which} ")
        if left and time.monotonic() > deadline_s:
            names = ",".join(_name(replica) for replica in sorted(left))
            raise MovesRefused(f"Timed out before log directory move{'' if len(left) == 1 else 's'} could be started for: {names}")
        if left:
            await asyncio.sleep(RETRY_S)


async def tell_moves(admin: AdminClient, directories: Directories) -> bool:
    """Print the state of each move, and return whether any is in progress or its replica is missing."""
    places = await places_of(admin, directories)
    print("\n".join(_states(places, directories)))
    return any(place.future is not None or place.current is None for place in places.values())


def _states(places: Mapping[Replica, Place], directories: Directories) -> Iterator[str]:
    for replica, (current, future) in sorted(places.items()):
        wanted = directories[replica]
        broker, where = f"broker {replica.broker_id}", f"Partition {replica.partition}"
        if future == wanted:
            yield f"Reassignment of replica {_name(replica)} is still in progress."
        elif future is not None:
            yield f"{where} on {broker} is being moved to log dir {future} instead of {wanted}."
        elif current is None:
            yield f"{where} is not found in any live log dir on {broker}. There is likely an offline log directory on the broker."
        elif current == wanted:
            yield f"Reassignment of replica {_name(replica)} completed successfully."
        else:
            yield f"{where} on {broker} is not being moved from log dir {current} to {wanted}."


async def cancel_moves(admin: AdminClient, directories: Directories, timeout_s: float) -> None:
    """Cancel the moves to these directories that are still in progress."""
    places = await places_of(admin, directories)
    back = {
        replica: place.current for replica, place in places.items() if place.future == directories[replica] and place.current is not None
    }
    if back:
        await begin_moves(admin, back, timeout_s)
    else:
        # Kafka prints no newline here.
        print("None of the specified partition moves are active.", end="")


def _name(replica: Replica) -> str:
    return f"{replica.partition}-{replica.broker_id}"
