"""`kafka-cluster`: prints the cluster id, lists broker endpoints and API versions, and unregisters nodes (`ClusterTool`)."""

from __future__ import annotations

from typing import Final

from odradek.base.error_codes import ErrorCode
from odradek.cli.kafka_scripts.cluster.broker_api_versions import print_api_versions
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import Script
from odradek.client.admin.admin_client import AdminClient
from odradek.client.errors import BrokerError, UnsupportedByBroker

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

after cluster-id, list-endpoints, api-versions, unregister or unregister-controller:
--include-fenced-brokers  with list-endpoints: include fenced brokers
-i, --id ID  the broker or controller to unregister
""")
ACTIONS: Final = ("cluster-id", "unregister", "unregister-controller", "list-endpoints", "api-versions")


def run(options: Options) -> int:
    if not options.others:
        raise OptionMistake("too few arguments", f"specify one of {', '.join(ACTIONS)}")
    action = " ".join(options.others)
    if action not in ACTIONS:
        choices = ", ".join(f"'{one}'" for one in ACTIONS)
        raise OptionMistake(f"invalid choice: '{action}' (choose from {choices})")
    if not options.has(BOOTSTRAP):
        raise OptionMistake("one of the arguments --bootstrap-server/-b --bootstrap-controller/-C is required")
    node_id = options.number("id")
    if action.startswith("unregister") and node_id is None:
        raise OptionMistake("argument --id/-i is required")

    async def work(cluster: ClusterAccess) -> int:
        admin = AdminClient(cluster.requester, cluster.timeout_s)
        if action == "cluster-id":
            print(f"Cluster ID: {(await admin.describe_cluster()).cluster_id}")
        elif action == "list-endpoints":
            await _list(admin, has_fenced=options.has("include-fenced-brokers"))
        elif action == "api-versions":
            await print_api_versions(cluster)
        elif action == "unregister" and node_id is not None:
            await admin.unregister_broker(node_id)
            print(f"Broker {node_id} is no longer registered.")
        elif node_id is not None:
            await _unregister_controller(admin, node_id)
        return 0

    return on_cluster(options, work)


async def _unregister_controller(admin: AdminClient, node_id: int) -> None:
    try:
        await admin.unregister_controller(node_id)
    except (BrokerError, UnsupportedByBroker) as error:
        if isinstance(error, BrokerError) and error.code != ErrorCode.UNSUPPORTED_VERSION:
            raise
        print("The target cluster does not support the controller unregistration API.")
    else:
        print(f"Controller {node_id} is no longer registered.")


async def _list(admin: AdminClient, *, has_fenced: bool) -> None:
    brokers = [one for one in (await admin.describe_cluster()).brokers.values() if has_fenced or not one.is_fenced]
    host_width = max(len(one.address.host) for one in brokers)
    rack_width = max([len(one.rack) for one in brokers if one.rack] or [10])
    rows = [("ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE")]
    rows += [
        (str(one.node_id), one.address.host, str(one.address.port), one.rack or "null", "fenced" if one.is_fenced else "unfenced", "broker")
        for one in brokers
    ]
    for row in rows:
        print(" ".join(f"{text:<{width}}" for text, width in zip(row, (10, host_width, 10, rack_width, 10, 15), strict=True)))


SCRIPT: Final = Script(
    name="kafka-cluster",
    summary="Prints the cluster id, the broker endpoints and their API versions; unregisters brokers and controllers.",
    options=OPTIONS,
    examples=(
        "kafka-cluster cluster-id --bootstrap-server 127.0.0.1:9092",
        "kafka-cluster list-endpoints --bootstrap-server 127.0.0.1:9092",
    ),
    run=run,
)
