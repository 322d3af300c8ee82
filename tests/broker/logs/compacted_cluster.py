"""Three simulated brokers with a compacted topic whose tombstones and markers expire after a second."""

import asyncio
from contextlib import suppress
from functools import partial

from odradek.base.identifiers import TopicPartition
from odradek.config.resource_type import ResourceType
from odradek.protocol.messages import describe_configs
from odradek.protocol.node_problems import PROBLEMS_KEY, decode_problems
from odradek.records.batch import decode_records
from tests.simulator.checkers.replica_checks import batches_of
from tests.simulator.clients.programs import Machine
from tests.simulator.lasting.cluster import TOPIC, run_cluster

PARTITION = TopicPartition(TOPIC, 0)
SETTINGS = {
    "log.cleaner.backoff.ms": "500",
    "producer.id.expiration.ms": "3000",
    "producer.id.expiration.check.interval.ms": "1000",
    "transaction.state.log.num.partitions": "1",
    "metadata.max.idle.interval.ms": "0",
}
CONFIGS = {"cleanup.policy": "compact", "delete.retention.ms": "1000", "max.compaction.lag.ms": "500"}


def run(scenario, settings=None):
    """Call `scenario(cluster, machine)`, where the machine creates clients."""

    async def with_machine(cluster):
        machine = Machine(cluster.scene, "operator", has_ledger=False)
        await machine.run(scenario(cluster, machine))

    run_cluster(with_machine, SETTINGS | (settings or {}), controllers_count=1)


async def put(cluster, key, value):
    await cluster.until(partial(cluster.write, cluster.admin, value, key=key))


async def compact_repeatedly(cluster):
    """Write until every tombstone and marker has expired, and the log has been compacted after that."""
    for _ in range(10):
        await put(cluster, b"filler", b"1")
        await asyncio.sleep(1)


def stored(node):
    """The keys and values on a broker's disk, including markers, without the filler."""
    records = [record for batch in batches_of(node, TOPIC, 0).values() for record in decode_records(batch, 0)]
    return [(record.key, record.value) for record in records if record.key != b"filler"]


async def warnings_of(cluster, node_id):
    request = describe_configs.DescribeConfigsRequest(
        [describe_configs.DescribeConfigsResource(ResourceType.BROKER, str(node_id), [PROBLEMS_KEY])]
    )
    response = await cluster.admin.ask_node(node_id, request, describe_configs.DescribeConfigsResponse, 4)
    return [problem.what for problem in decode_problems(response.results[0].configs[0].value)]


async def delete_key_during_outage(cluster):
    """Broker 3 stays down."""
    await put(cluster, b"customer", b"1")
    await cluster.node(3).stop()
    await put(cluster, b"customer", None)
    await compact_repeatedly(cluster)


async def abort_during_outage(cluster, machine):
    """Broker 3 stays down."""
    async with machine.producer({"transactional.id": "billing"}) as producer:
        with suppress(InterruptedError):
            async with producer.transaction():
                await producer.send(TOPIC, b"1", key=b"aborted")
                await cluster.node(3).stop()
                raise InterruptedError
    await compact_repeatedly(cluster)


async def end_outage(cluster):
    await cluster.node(3).start()
    await cluster.scene.until_whole()
    # That follows the newest metadata of any node. In virtual time, this lets the others receive it.
    await asyncio.sleep(0.1)
