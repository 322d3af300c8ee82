"""A node's background tasks and callbacks: tables of what each failure means, and the task runner that applies them.

A task is listed by the name under which it is started, and an event loop callback by the function that schedules it. The event loop
survives a failed callback, which `report_failed_callback` logs. A callback's row therefore describes what that one call loses, and a
recurring callback reschedules itself before anything can fail. A test scans the sources for tasks and callbacks without a row.

A node stops itself only when it can no longer keep its guarantees: it has lost its metadata log or all its log directories, or it could not
report a failed directory to the controller in time (`log.dir.failure.timeout.ms`), or it would expose a secured
primary's data. The code that detects this raises `NodeMustEnd`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Coroutine, Mapping
from enum import Enum
from typing import Final, Protocol, final

from odradek.base.cancellation import end_if_cancelled
from odradek.base.errors import NodeMustEnd
from odradek.base.quick_dataclass import dataclass
from odradek.storage.errors import is_shortage

log = logging.getLogger(__name__)

# The delay before a restart. A task that keeps failing logs at most one traceback per second.
PAUSE_S: Final = 1.0


class Consequence(Enum):
    """What happens when a task or callback fails unexpectedly."""

    NODE_ENDS = "the node shuts down"
    BEGINS_AGAIN = "the failure is logged, and the task restarts"
    GIVEN_UP = "the failure is logged, and the task is abandoned"
    RAISED = "the exception is raised to the caller that awaits the task"


@final
@dataclass(frozen=True, slots=True)
class Failure:
    """A table row: the consequence, and its impact on users."""

    consequence: Consequence
    costs: str


AGAIN, GIVEN_UP, RAISED = Consequence.BEGINS_AGAIN, Consequence.GIVEN_UP, Consequence.RAISED

TASKS: Final[Mapping[str, Failure]] = {
    "controller": Failure(Consequence.NODE_ENDS, "the metadata log holds a partial change, or rejects all further changes"),
    "controller registration": Failure(AGAIN, "clients find this controller a second later"),
    "processes of brokers": Failure(AGAIN, "a broker that has exited is fenced a second later"),
    "unclean recovery": Failure(AGAIN, "a partition without a complete replica gets its leader a second later"),
    "self-balancing": Failure(AGAIN, "its timers restart, so replicas are moved or rebuilt later"),
    "heartbeats": Failure(AGAIN, "the controller receives this node's heartbeat a second later"),
    "log directories": Failure(AGAIN, "nothing: the watcher checks all directories when it starts"),
    "follower fetcher": Failure(AGAIN, "replication from one broker resumes a second later"),
    "start of a tiered replica": Failure(GIVEN_UP, "nothing: the replica's next fetch restarts it"),
    "in-sync replicas": Failure(AGAIN, "the ISR shrinks or expands a second later"),
    "directory assignments": Failure(AGAIN, "the controller learns a replica's directory a second later"),
    "deferred logs": Failure(AGAIN, "one new partition has no log until its next change, and the others get theirs a second later"),
    "disk watch": Failure(AGAIN, "a slow or stalled disk is noticed a second later"),
    "disk space": Failure(AGAIN, "a full directory accepts records again a second later"),
    "withdrawals": Failure(AGAIN, "a replica that cannot write leaves or returns a second later"),
    "log start offsets": Failure(AGAIN, "DeleteRecords, and an election that waits for a deletion, complete a second later"),
    "reachability": Failure(AGAIN, "an unreachable broker hands its partitions over a second later"),
    "stale metadata": Failure(AGAIN, "a broker with stale metadata stops or resumes serving a second later"),
    "flush watch": Failure(AGAIN, "a recovery point that is not advancing is reported half a minute later"),
    "log housekeeping": Failure(AGAIN, "retention, flushes and checkpoints come a second later"),
    "write times": Failure(AGAIN, "a copied segment gets the time of its original a second later"),
    "log cleaner": Failure(AGAIN, "compaction starts a second later"),
    "compaction of a log": Failure(GIVEN_UP, "one log is compacted later"),
    "log scrubber": Failure(AGAIN, "the check of the segments restarts after its initial delay"),
    "log repair": Failure(AGAIN, "a corrupt range is found or repaired later"),
    "journal retirement": Failure(AGAIN, "a journal's files are removed a second later"),
    "loading of a coordinator": Failure(GIVEN_UP, "one partition's groups or transactions, until this node is elected its leader again"),
    "move between log directories": Failure(GIVEN_UP, "one replica stays in its current log directory"),
    "tiered storage": Failure(AGAIN, "segments are copied to the remote store and deleted there a second later"),
    "tiering": Failure(GIVEN_UP, "one check of a partition's remote segments, until the next interval"),
    "remote log metadata": Failure(GIVEN_UP, "one broker's partitions of __remote_log_metadata are read at the next poll"),
    "tables": Failure(AGAIN, "Iceberg tables of topics are brought up to date a second later"),
    "standby": Failure(AGAIN, "the consistent point advances, or a promotion continues, a second later"),
    "standby copies": Failure(AGAIN, "a standby fetches from its primary again a second later"),
    "credentials": Failure(AGAIN, "an expiring certificate or a rotated cluster secret is noticed a second later"),
    "audit": Failure(AGAIN, "pending lines are lost, and the next line does not report the gap"),
    "re-authentication": Failure(GIVEN_UP, "one request to another node times out, and the connection is reopened"),
    "connection to a broker": Failure(GIVEN_UP, "the calls that wait for the connection time out, and are retried"),
    "schema lookup": Failure(GIVEN_UP, "one Produce request fails, and its client retries"),
    "response": Failure(GIVEN_UP, "one request has no response"),
    "transaction": Failure(GIVEN_UP, "one step of a transaction, which the client or the timeout retries"),
    "share state": Failure(GIVEN_UP, "one call to a share coordinator fails, and its client or group retries"),
    "metrics": Failure(GIVEN_UP, "one metrics scrape"),
    "spare memory": Failure(AGAIN, "memory that no client needs any more goes back to the system later"),
    "handlers": Failure(GIVEN_UP, "the first request of a kind loads its handler itself"),
}

CALLBACKS: Final[Mapping[str, Failure]] = {
    "broker.dispatch._start_task": Failure(GIVEN_UP, "nothing: the callback only cleans up"),
    "broker.fetch.cold_reads._begin": Failure(GIVEN_UP, "one fetch waits for its deadline"),
    "broker.fetch.remote_threads._begin_waiting": Failure(GIVEN_UP, "one remote read, whose client times out"),
    "broker.produce.schemas.lookups.start": Failure(GIVEN_UP, "nothing: the callback only cleans up"),
    "broker.replicas.fetch_cycle.send_next": Failure(GIVEN_UP, "the fetcher continues when its write completes or its request times out"),
    "net.workers.open": Failure(AGAIN, "nothing: each task's callback handles its own failure"),
    "net.workers.submit": Failure(GIVEN_UP, "the connection sends nothing more, and its client reconnects"),
    "broker.replicas.large_writes._run": Failure(AGAIN, "a thread's write becomes visible with the next write to that log"),
    "broker.quorum.controller_driver._activate": Failure(AGAIN, "nothing: the call sets an event"),
    "broker.quorum.controller_driver._follow_quorum": Failure(AGAIN, "nothing: the call sets an event"),
    "broker.quorum.controller_driver._wait_for_work": Failure(AGAIN, "nothing: the call sets an event"),
    "broker.quorum.decision_gate.on_decided": Failure(AGAIN, "nothing: the call sets an event"),
    "broker.quorum.snapshot_writer._remove": Failure(AGAIN, "old metadata is deleted with the next snapshot"),
    "broker.quorum.snapshot_writer.write_when_due": Failure(AGAIN, "the next snapshot is due as if this one had been written"),
    "broker.assembly._watch_turns": Failure(GIVEN_UP, "nothing: the call sets an attribute"),
    "broker.assembly._until": Failure(RAISED, "the node does not start"),
    "broker.quorum.controller_link._ask": Failure(RAISED, "one request to the controller"),
    "broker.quorum.raft_driver._arm": Failure(AGAIN, "nothing: a disk error stops the node at the controller's next step"),
    "broker.quorum.metadata_flush._flush_later": Failure(AGAIN, "nothing: a disk error stops the node at its next step"),
    "broker.quorum.metadata_flush._flush": Failure(AGAIN, "nothing: a disk error stops the node at the controller's next step"),
    "broker.quorum.disk_work._on_done": Failure(AGAIN, "nothing: the call submits a job to the pool"),
    "broker.quorum.disk_work.do": Failure(AGAIN, "nothing: a disk error stops the node at the controller's next step"),
    "broker.quorum.raft_peers.send": Failure(GIVEN_UP, "one request to another controller, which the replica sends again"),
    "broker.access.metered_path.keep": Failure(GIVEN_UP, "one connection of a throttled client"),
    "broker.authentication.sasl_gate._schedule_credential_check": Failure(GIVEN_UP, "one session outlasts a change of its credential"),
    "broker.authentication.sasl_gate._turn_away": Failure(GIVEN_UP, "one connection of a client that failed authentication"),
    "broker.authentication.sasl_gate.on_login_frame": Failure(GIVEN_UP, "one authentication that waits for a signing key times out"),
    "net.hedging.hedged": Failure(RAISED, "one fetch of the metadata log, which is sent again"),
    "net.hedging.repeat": Failure(GIVEN_UP, "an overdue fetch of the metadata log runs until its timeout"),
    "net.hedging.raced": Failure(RAISED, "one vote request, which is sent again"),
    "net.late_connections.open": Failure(RAISED, "one connection to another node, which is opened again"),
    "net.address_race._race": Failure(RAISED, "one connection to another node, which is opened again"),
    "broker.authentication.node_network._secured": Failure(GIVEN_UP, "one connection to another node, which is reopened"),
    "broker.coordinators.driver._arm_for": Failure(AGAIN, "overdue work is done at the next deadline"),
    "broker.coordinators.peer_channel._arm": Failure(AGAIN, "calls to one broker time out after its next call"),
    "broker.coordinators.peer_channel.fail": Failure(AGAIN, "nothing: each call's callback handles its own failure"),
    "broker.coordinators.driver._reload": Failure(
        GIVEN_UP, "one partition's groups or transactions, until this node is elected its leader again"
    ),
    "broker.replicas.directory_watch.on_failure": Failure(
        GIVEN_UP, "clients of one directory find its partitions offline on their next request"
    ),
    "broker.logs.group_commit._end": Failure(AGAIN, "nothing: the call sets an attribute, and requests the end of a turn"),
    "broker.logs.housekeeping._remove_leftovers": Failure(GIVEN_UP, "deleted files stay until the next start"),
    "broker.logs.opener._do_all": Failure(RAISED, "the node does not start"),
    "broker.logs.opener.open_all": Failure(RAISED, "the node does not start"),
    "broker.main._serve": Failure(GIVEN_UP, "one signal is missed"),
    "broker.metrics.endpoint.begin": Failure(GIVEN_UP, "one metrics scrape is counted as active forever"),
    "broker.metrics.endpoint.open": Failure(GIVEN_UP, "one metrics scrape"),
    "broker.requests.same_turn._end_of": Failure(GIVEN_UP, "one request has no response"),
    "broker.requests.purgatory._arm": Failure(AGAIN, "waiting requests expire with the next one that waits"),
    "broker.server.configure": Failure(GIVEN_UP, "limits for host names apply after the next settings change"),
    "broker.share_state.persister.spawn": Failure(GIVEN_UP, "nothing: the call forgets a finished task"),
    "broker.tiering.tiered_storage._begin": Failure(GIVEN_UP, "nothing: the callback only cleans up"),
    "broker.standby.term.run_all": Failure(RAISED, "the other duties of the role end, and the standby task restarts"),
    "broker.standby.holds.hold": Failure(GIVEN_UP, "some partitions commit nothing until their next leader epoch or the next hold"),
    "broker.tracing.tracer.poll": Failure(GIVEN_UP, "one trace continues after its client has left"),
    "broker.transactions.coordinator._retry_later": Failure(GIVEN_UP, "one transaction marker, until its coordinator is reloaded"),
    "broker.transactions.coordinator.spawn": Failure(GIVEN_UP, "nothing: the call removes a finished task"),
    "net.frame_exchange._watch": Failure(GIVEN_UP, "one request times out, or a node that stops waits some seconds for one connection"),
    "net.listener._arm_sweep": Failure(AGAIN, "idle connections stay until the next sweep"),
    "net.listener._turn_away": Failure(GIVEN_UP, "one connection that was not served stays open until its client closes it"),
    "net.listener._pause_accepting": Failure(GIVEN_UP, "a listener accepts no connections until the node restarts"),
    "net.listener._resume_accepting": Failure(AGAIN, "the socket is still ready, and is polled again"),
    "net.listener.open": Failure(AGAIN, "the socket is still ready, and is polled again"),
    "net.readiness.__init__": Failure(AGAIN, "the sockets are still ready, and are polled again"),
    "net.socket_transport._resume_reading": Failure(GIVEN_UP, "one connection"),
    "net.socket_transport._wait_for_room": Failure(GIVEN_UP, "one connection"),
    "net.tls_stream._watch_writer": Failure(GIVEN_UP, "one connection"),
    "net.tls_stream._watch_reader": Failure(GIVEN_UP, "one connection"),
    "net.scheduler._schedule": Failure(GIVEN_UP, "one connection"),
    "net.turn.end": Failure(GIVEN_UP, "the connections of one turn"),
    "net.turn.request_end": Failure(GIVEN_UP, "the connections of one turn"),
}


class Tasks(Protocol):
    """An owner of tasks. `name` is a key of `TASKS`."""

    def create_task(self, work: Coroutine[object, None, None], /, *, name: str) -> asyncio.Task[None]: ...


@final
class Background:
    """Runs a node's tasks in `group`, and handles their failures as `TASKS` specifies."""

    __slots__ = ("_group",)

    def __init__(self, group: asyncio.TaskGroup) -> None:
        self._group = group

    def create_task(self, work: Coroutine[object, None, None], /, *, name: str) -> asyncio.Task[None]:
        """Run `work` once. A failure is logged and affects nothing else. A node that is stopping starts no new work."""
        kept = _once(work, name)
        try:
            task = self._group.create_task(kept, name=name)
        except RuntimeError:  # a task has failed fatally, and the group is shutting down
            kept.close()
            work.close()
            return asyncio.get_running_loop().create_task(asyncio.sleep(0), name=name)
        # A task cancelled before its first step never starts `work`, and Python would warn that it was never awaited.
        task.add_done_callback(lambda _: work.close())
        return task

    def keep(self, work: Callable[[], Coroutine[object, None, None]], *, name: str) -> asyncio.Task[None]:
        """Run `work` until it returns or is cancelled. It is restarted after each failure, unless its row stops the node."""
        if TASKS[name].consequence is Consequence.NODE_ENDS:
            return self._group.create_task(work(), name=name)
        return self._group.create_task(_again_and_again(work, name), name=name)


async def _once(work: Coroutine[object, None, None], name: str) -> None:
    try:
        await work
    except NodeMustEnd:
        raise
    except Exception as error:  # the task is abandoned, as its row specifies
        log.error("background task failed and was abandoned", extra={"work": name}, exc_info=error)


async def _again_and_again(work: Callable[[], Coroutine[object, None, None]], name: str) -> None:
    while True:
        try:
            await work()
        except NodeMustEnd:
            raise
        except Exception as error:  # the task is restarted, as its row specifies
            log.error("background task failed; restarting it", extra={"work": name}, exc_info=error)
            end_if_cancelled(error)
            await asyncio.sleep(PAUSE_S)
        else:
            return


def report_failed_callback(_: asyncio.AbstractEventLoop, context: dict[str, object]) -> None:
    """The event loop's exception handler: log the failure and keep running."""
    error = context.get("exception")
    if "socket" in context and isinstance(error, OSError) and is_shortage(error):
        # The metrics port retries every second. The Kafka listeners report the same shortage at a bounded rate.
        log.debug("accepting a connection failed", extra={"reason": error.strerror})
        return
    log.error(
        "callback failed",
        extra={"what": context.get("message", ""), "callback": str(context.get("handle", context.get("future", "")))},
        exc_info=error if isinstance(error, BaseException) else None,
    )
