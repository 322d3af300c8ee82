"""`kafka-groups --list`: lists groups of every type (`GroupsCommand`)."""

from __future__ import annotations

from typing import Final

from odradek.cli.kafka_scripts.common.cluster_access import BOOTSTRAP, ClusterAccess, on_cluster
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options, OptionTable
from odradek.cli.kafka_scripts.script import Script
from odradek.client.admin.admin_client import AdminClient
from odradek.client.admin.core.group_listing import CLASSIC, GroupListing

OPTIONS: Final = OptionTable("""
--bootstrap-server HOST:PORT,...  the brokers to connect to
--command-config FILE  client settings, such as security.protocol

--list  print the groups, one per line
--group-type TYPE  only this type:classic, consumer, share or streams
--protocol PROTOCOL  only those with this protocol, such as consumer
--consumer  only consumer groups, of either protocol
--share  only share groups
--streams  only streams groups
""")
TYPES: Final = ("classic", "consumer", "share", "streams")
HEADINGS: Final = ("GROUP", "TYPE", "PROTOCOL")
WIDTH_MIN: Final = 20


def run(options: Options) -> int:
    if not options.has("list"):
        raise OptionMistake("Command must include exactly one action: --list.")
    options.require(BOOTSTRAP)
    wanted = options.value("group-type")
    if wanted is not None and wanted.lower() not in TYPES:
        raise OptionMistake("--group-type must be a valid group type.")

    types = [*filter(None, [wanted]), *options.given(("share", "streams"))]

    def is_wanted(group: GroupListing) -> bool:
        is_of_consumers = group.passes((), ["consumer"]) or (group.passes((), [CLASSIC]) and group.protocol_type in ("", "consumer"))
        return (
            all(group.passes((), [one]) for one in types)
            and (is_of_consumers or not options.has("consumer"))
            and options.value("protocol") in (None, group.protocol_type)
        )

    async def work(cluster: ClusterAccess) -> int:
        groups = await AdminClient(cluster.requester, cluster.timeout_s).list_groups()
        rows = [(one.group_id, one.type or CLASSIC, one.protocol_type) for one in groups if is_wanted(one)]
        # All columns have the width of the longest cell in the table.
        width = max([WIDTH_MIN, *(len(word) for row in rows for word in row)])
        print(" ".join(f"{word:<{width}}" for word in HEADINGS))
        for row in sorted(rows):
            print("".join(f"{word:<{width}} " for word in row))
        return 0

    return on_cluster(options, work)


SCRIPT: Final = Script(
    name="kafka-groups",
    summary="Prints groups of every type.",
    options=OPTIONS,
    examples=(
        "kafka-groups --bootstrap-server 127.0.0.1:9092 --list",
        "kafka-groups --bootstrap-server 127.0.0.1:9092 --list --consumer",
    ),
    run=run,
)
