"""`kafka-reassign-partitions`: reassigns partitions according to a JSON file (`ReassignPartitionsCommand`).

`odradek cluster balance` and `odradek broker drain` compute the reassignment automatically.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from odradek.balancer.moves import Move
from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.cli.kafka_scripts.topics.log_dir_moves import RATE_NAME, begin_moves, cancel_moves, limit_moves, places_of, tell_moves
from odradek.cli.kafka_scripts.topics.reassignment_plan import Plan, Reassignment, listed, plan_text, proposed, reassignment_in, topics_in
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.replica_calls import Replica
from odradek.client.admin.core.replication_throttle import RATE_NAMES, REPLICAS_NAMES
from odradek.client.admin.replica_mover import limit_copying

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

--execute  start moving the partitions of --reassignment-json-file
--verify  show the progress, and remove the throttle when done
--cancel  cancel unfinished reassignments
--list  list active reassignments
--generate  propose a plan for --topics-to-move-json-file and --broker-list

--reassignment-json-file FILE  {"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [2, 3]}]}
--topics-to-move-json-file FILE  {"version": 1, "topics": [{"topic": "orders"}]}
--broker-list ID,...  the target brokers
--throttle N  replication limit per broker in bytes per second
--replica-alter-log-dirs-throttle N  the same between its log directories
--additional  with --execute: even if other reassignments are active
--preserve-throttles  with --verify and --cancel: keep the throttle
--disable-rack-aware  ignored: racks are always respected
--timeout N  ms to wait for log directory moves to start
""")
TIMEOUT_MS: Final = 10_000
ACTIONS: Final = ("generate", "execute", "verify", "cancel", "list")
_REQUIRED: Final[Mapping[str, Sequence[str]]] = {
    "generate": ("broker-list", "topics-to-move-json-file"),
    "execute": ("reassignment-json-file",),
    "verify": ("reassignment-json-file",),
    "cancel": ("reassignment-json-file",),
    "list": (),
}


class Throttles(NamedTuple):
    """Throttles in bytes per second. None leaves a throttle unchanged."""

    between_brokers: int | None
    between_directories: int | None


def run(options: Options) -> int:
    given = options.given(ACTIONS)
    if len(given) != 1:
        raise OptionMistake(f"Command must include exactly one action: --{', --'.join(ACTIONS)}")
    (action,) = given
    options.require(BOOTSTRAP, *_REQUIRED[action])
    throttles = Throttles(options.number("throttle"), options.number("replica-alter-log-dirs-throttle"))
    file = options.value("reassignment-json-file") or ""
    wanted = reassignment_in(file) if "reassignment-json-file" in _REQUIRED[action] else Reassignment({}, {})
    timeout_s = (options.number("timeout") or TIMEOUT_MS) / 1000

    async def work(cluster: ClusterAccess) -> int:
        admin = AdminClient(cluster.requester, cluster.timeout_s)
        if action == "generate":
            await _generate(admin, options)
        elif action == "execute":
            return await _execute(admin, wanted, throttles, timeout_s, is_additional=options.has("additional"))
        elif action == "verify":
            await _verify(admin, wanted, has_limits=options.has("preserve-throttles"))
        elif action == "cancel":
            await _cancel(admin, wanted, timeout_s, has_limits=options.has("preserve-throttles"))
        else:
            await _list(admin)
        return 0

    try:
        return on_cluster(options, work)
    except OdradekError as error:
        print(f"Error: {sentence(error)}")
        return FAILED


async def _current(admin: AdminClient, partitions: Iterable[TopicPartition]) -> Plan:
    """Return the current replica assignment of these partitions, omitting those that do not exist."""
    cluster = await admin.describe_topics({partition.topic for partition in partitions})
    return {one: found.replica_ids for one in partitions if (found := cluster.partition(one)) is not None}


async def _generate(admin: AdminClient, options: Options) -> None:
    topics = topics_in(options.value("topics-to-move-json-file") or "")
    try:
        broker_ids = [int(one) for one in (options.value("broker-list") or "").split(",")]
    except ValueError as error:
        raise OptionMistake(f"Invalid broker list: {options.value('broker-list')}") from error
    brokers = (await admin.describe_cluster()).brokers
    unknown = [one for one in broker_ids if one not in brokers]
    if unknown:
        raise OptionMistake(f"Unknown broker id {unknown[0]}")
    found = (await admin.describe_topics(topics)).topics
    missing = [name for name in topics if name not in found or found[name].error_code]
    if missing:
        raise OptionMistake(f"Topic {missing[0]} not found")
    partitions = {TopicPartition(name, index): one for name in topics for index, one in found[name].partitions.items()}
    print(f"Current partition replica assignment\n{plan_text({one: found.replica_ids for one, found in partitions.items()})}\n")
    plan = proposed(partitions, {one: brokers[one].rack for one in broker_ids})
    print(f"Proposed partition reassignment configuration\n{plan_text(plan)}")


async def _execute(admin: AdminClient, wanted: Reassignment, throttles: Throttles, timeout_s: float, *, is_additional: bool) -> int:
    plan, directories = wanted
    brokers = (await admin.describe_cluster()).brokers
    unknown = sorted({one for replicas in plan.values() for one in replicas if one not in brokers})
    if unknown:
        print(f"Error: Unknown broker id {unknown[0]}")
        return FAILED
    if not is_additional and await admin.reassignments():
        print("Cannot execute because there is an existing partition assignment.  Use --additional to override this and create a new one.")
        return FAILED
    current = await _current(admin, plan)
    places = await places_of(admin, [Replica(one, broker_id) for one in current for broker_id in current[one]]) if directories else {}
    print(f"Current partition replica assignment\n\n{plan_text(current, {one: it.current for one, it in places.items() if it.current})}\n")
    print("Save this to use as the --reassignment-json-file option during rollback")
    if any(one is not None for one in throttles):
        print("Warning: You must run --verify periodically, until the reassignment completes, to ensure the throttle is removed.")
    if throttles.between_brokers is not None:
        moves = [
            Move(partition, tuple(current[partition]), tuple(replicas)) for partition, replicas in plan.items() if partition in current
        ]
        involved = {one for move in moves for one in (*move.before, *move.after)}
        await limit_copying(admin, moves, sorted(involved), throttles.between_brokers)
        print(f"The inter-broker throttle limit was set to {throttles.between_brokers} B/s")
    if throttles.between_directories is not None and directories:
        await limit_moves(admin, {one.broker_id for one in directories}, throttles.between_directories)
    refused = (await admin.reassign_replicas(plan)).refused
    if refused:
        print("Error reassigning partition(s):")
        for partition, error in refused.items():
            print(f"{listed([partition])}: {sentence(error)}")
        return FAILED
    print(f"Successfully started partition reassignment{_plural(plan)} for {listed(plan)}")
    await begin_moves(admin, directories, timeout_s)
    return 0


async def _verify(admin: AdminClient, wanted: Reassignment, *, has_limits: bool) -> None:
    plan = wanted.plan
    print("Status of partition reassignment:")
    moving = await admin.reassignments()
    current = await _current(admin, plan)
    for partition in sorted(plan):
        name, replica_ids = listed([partition]), tuple(plan[partition])
        if partition in moving:
            print(f"Reassignment of partition {name} is still in progress.")
        elif tuple(current.get(partition, ())) == replica_ids:
            print(f"Reassignment of partition {name} is completed.")
        else:
            replicas, others = (",".join(map(str, ids)) for ids in (current.get(partition, ()), replica_ids))
            print(f"There is no active reassignment of partition {name}, but replica set is {replicas} rather than {others}.")
    is_moving = await tell_moves(admin, wanted.directories)
    if not has_limits and not is_moving and not any(partition in moving for partition in plan):
        await _clear_limits(admin, plan)


async def _cancel(admin: AdminClient, wanted: Reassignment, timeout_s: float, *, has_limits: bool) -> None:
    plan = wanted.plan
    all_moving = await admin.reassignments()
    moving = [partition for partition in sorted(plan) if partition in all_moving]
    if moving:
        (await admin.reassign_replicas(dict.fromkeys(moving))).all()
        print(f"Successfully cancelled partition reassignment{_plural(moving)} for: {listed(moving)}")
    else:
        print("None of the specified partition reassignments are active.")
    await cancel_moves(admin, wanted.directories, timeout_s)
    if not has_limits:
        await _clear_limits(admin, plan)


async def _clear_limits(admin: AdminClient, plan: Plan) -> None:
    """Remove the throttles from all unfenced brokers and from the plan's topics."""
    brokers = [one.node_id for one in (await admin.describe_cluster()).brokers.values() if not one.is_fenced]
    topics = sorted({partition.topic for partition in plan})
    print(f"Clearing broker-level throttles on broker{_plural(brokers)} {','.join(map(str, brokers))}")
    (await admin.alter_broker_settings(brokers, dict.fromkeys([*RATE_NAMES, RATE_NAME]))).all()
    print(f"Clearing topic-level throttles on topic{_plural(topics)} {','.join(topics)}")
    (await admin.alter_topic_settings(topics, dict.fromkeys(REPLICAS_NAMES))).all()


async def _list(admin: AdminClient) -> None:
    moving = await admin.reassignments()
    if not moving:
        print("No partition reassignments found.")
        return
    current = await _current(admin, moving)
    print("Current partition reassignments:")
    for partition, found in sorted(moving.items()):
        parts = {"replicas": current.get(partition, ()), "adding": found.adding_ids, "removing": found.removing_ids}
        told = [f"{name}: {','.join(map(str, ids))}." for name, ids in parts.items() if ids]
        print(f"{listed([partition])}: {' '.join(told)}")


def _plural(things: Sequence[object] | Mapping[TopicPartition, object]) -> str:
    return "" if len(things) == 1 else "s"


SCRIPT: Final = Script(
    name="kafka-reassign-partitions",
    summary="Reassigns partitions to other brokers.",
    options=OPTIONS,
    examples=(
        "kafka-reassign-partitions --bootstrap-server 127.0.0.1:9092 --execute --reassignment-json-file plan.json",
        "kafka-reassign-partitions --bootstrap-server 127.0.0.1:9092 --verify --reassignment-json-file plan.json",
    ),
    run=run,
)
