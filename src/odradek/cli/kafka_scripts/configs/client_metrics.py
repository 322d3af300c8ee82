"""`kafka-client-metrics`: manages client metrics subscriptions (`ClientMetricsCommand`, KIP-714)."""

from __future__ import annotations

import random
from collections.abc import Mapping
from typing import Final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import random_uuid, uuid_to_text
from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.kafka_wording import sentence
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.configs.resource_configs import names_of, settings_of
from odradek.cli.kafka_scripts.script import FAILED, Script
from odradek.client.admin.core.config_calls import AlterSettings, Resource
from odradek.config.resource_type import ResourceType

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

--list  list the subscriptions, one per line
--describe  print the settings of --name, or of all
--alter  change settings; an empty value resets one
--delete  delete the subscription --name

--name NAME  the subscription name
--generate-name  with --alter: generate a unique name
--metrics PREFIX,...  metric name prefixes; * is all
--interval MS  how often clients push them
--match NAME=PATTERN,...  only matching clients: client_id, client_instance_id,
        client_software_name, client_software_version,
        client_source_address, client_source_port
""")
ACTIONS: Final = ("alter", "delete", "describe", "list")
# The setting that each option of `--alter` changes.
SETTINGS: Final[Mapping[str, str]] = {"metrics": "metrics", "interval": "interval.ms", "match": "match"}
_KIND: Final = ResourceType.CLIENT_METRICS


def run(options: Options) -> int:
    if len(options.given(ACTIONS)) != 1:
        raise OptionMistake("Command must include exactly one action: --alter, --delete, --describe or --list.")
    if not options.has(BOOTSTRAP):
        raise OptionMistake("--bootstrap-server must be specified.")
    (action,) = options.given(ACTIONS)
    if action != "alter":
        options.refuse_with(action, [*(("name",) if action == "list" else ()), "generate-name", *SETTINGS])
    name = options.value("name")
    if action == "delete" and name is None:
        raise OptionMistake("A client metrics resource name must be specified with --delete.")
    if action == "alter" and options.has("name") == options.has("generate-name"):
        raise OptionMistake("One of --name or --generate-name must be specified with --alter.")
    changes = {setting: options.value(option) or None for option, setting in SETTINGS.items() if options.has(option)}
    interval = changes.get("interval.ms")
    if interval is not None and not interval.removeprefix("-").isdecimal():
        raise OptionMistake("Invalid interval value. Enter an integer, or leave empty to reset.")

    async def work(cluster: ClusterAccess) -> int:
        try:
            match action:
                case "list":
                    print("\n".join(await names_of(cluster, _KIND)))
                case "describe":
                    await _describe(cluster, name)
                case "delete" if name is not None:
                    known = await settings_of(cluster, Resource(_KIND, name), is_all=False)
                    await _alter(cluster, name, {one.name: None for one in known})
                    print(f"Deleted client metrics config for {name}.")
                case _:
                    altered = name if name is not None else uuid_to_text(random_uuid(random.Random()))
                    await _alter(cluster, altered, changes)
                    print(f"Altered client metrics config for {altered}.")
        except OdradekError as error:
            print(f"Error while executing client metrics command : {sentence(error)}")
            return FAILED
        return 0

    return on_cluster(options, work)


async def _describe(cluster: ClusterAccess, name: str | None) -> None:
    known = await names_of(cluster, _KIND)
    if name is not None and name not in known:
        print(f"The client metric resource {name} doesn't exist and doesn't have dynamic config.")
        return
    for one in known if name is None else [name]:
        print(f"Client metrics configs for {one} are:")
        for setting in await settings_of(cluster, Resource(_KIND, one), is_all=True):
            print(f"  {setting.name}={setting.value or ''}")


async def _alter(cluster: ClusterAccess, name: str, changes: Mapping[str, str | None]) -> None:
    resource = Resource(_KIND, name)
    (await cluster.ask(AlterSettings({resource: changes}, is_dry_run=False), [resource])).single()


SCRIPT: Final = Script(
    name="kafka-client-metrics",
    summary="Manages client metrics subscriptions.",
    options=OPTIONS,
    examples=(
        "kafka-client-metrics --bootstrap-server 127.0.0.1:9092 --describe",
        "kafka-client-metrics --bootstrap-server 127.0.0.1:9092 --alter --name all --metrics '*' --interval 60000",
    ),
    run=run,
)
