"""`kafka-broker-api-versions`: prints each broker's supported API versions and the ones this client would use (`BrokerApiVersionsCommand`).

Scripts use it to check whether a broker is up.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.script_options import Options, OptionTable
from odradek.cli.kafka_scripts.script import Script
from odradek.client.admin.core.cluster_calls import WHOLE_CLUSTER, DescribeCluster
from odradek.protocol.apis import API_BY_KEY, ApiEntry
from odradek.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol
""")


def run(options: Options) -> int:
    options.require(BOOTSTRAP)

    async def work(cluster: ClusterAccess) -> int:
        await print_api_versions(cluster)
        return 0

    return on_cluster(options, work)


async def print_api_versions(cluster: ClusterAccess) -> None:
    await cluster.topics([])
    brokers = (await cluster.ask(DescribeCluster(), [WHOLE_CLUSTER])).single().brokers
    request = ApiVersionsRequest(client_software_name="odradek", client_software_version="1")
    for broker in brokers.values():
        if broker.is_fenced:
            continue
        response = await cluster.request(request, ApiVersionsResponse, broker_id=broker.node_id)
        offered = {api.api_key: (api.min_version, api.max_version) for api in response.api_keys}
        print(f"{broker.address} (id: {broker.node_id} rack: {broker.rack or 'null'} isFenced: false) -> (")
        print(",\n".join(f"\t{line}" for line in _lines(offered)))
        print(")")


def _lines(offered: dict[int, tuple[int, int]]) -> Iterator[str]:
    """Yield one line per broker API, in key order. APIs that this client does not know are identified by key only."""
    known = {key: entry for key, entry in API_BY_KEY.items() if entry.is_on_broker}
    for key in sorted(known.keys() | offered.keys()):
        entry, versions = known.get(key), offered.get(key)
        if versions is None:
            assert entry is not None
            yield f"{entry.name}({key}): UNSUPPORTED"
            continue
        spanned = str(versions[0]) if versions[0] == versions[1] else f"{versions[0]} to {versions[1]}"
        yield f"UNKNOWN({key}): {spanned}" if entry is None else f"{entry.name}({key}): {spanned} [usable: {_usable(entry, versions)}]"


def _usable(entry: ApiEntry, versions: tuple[int, int]) -> str:
    latest = min(entry.version_max, versions[1])
    return str(latest) if latest >= max(entry.version_min, versions[0]) else "NONE"


SCRIPT: Final = Script(
    name="kafka-broker-api-versions",
    summary="Prints which versions of each API the brokers offer.",
    options=OPTIONS,
    examples=(
        "kafka-broker-api-versions --bootstrap-server 127.0.0.1:9092",
        "kafka-broker-api-versions --bootstrap-server 127.0.0.1:9092 > /dev/null && echo up",
    ),
    run=run,
)
