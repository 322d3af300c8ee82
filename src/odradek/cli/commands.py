"""Every command: its module, its line in `--help`, and two examples."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from odradek.base.quick_tuple import NamedTuple


class Entry(NamedTuple):
    """One command: the module that runs it, the sentence in `--help`, commands below it, and its aliases."""

    summary: str
    module: str = ""
    verbs: Mapping[str, Entry] | None = None
    examples: Sequence[str] = ()
    aliases: Sequence[str] = ()


COMMANDS: Final[Mapping[str, Entry]] = {
    "up": Entry(
        "start a node or a cluster; an empty data directory is set up",
        "odradek.cli.up",
        examples=("odradek up --nodes 3", "odradek up --data ./data --port 19092 --set num.partitions=3"),
    ),
    "start": Entry(
        "start a formatted node from a server.properties",
        "odradek.cli.start",
        examples=("odradek start --example > server.properties", "odradek start --check server.properties"),
    ),
    "registry": Entry(
        "start a schema registry over any Kafka cluster",
        "odradek.cli.registry",
        examples=("odradek registry", "odradek registry -b kafka:9092 --host 0.0.0.0 --port 8081"),
    ),
    "connect": Entry(
        "move data between topics and databases, search engines, files",
        verbs={
            "run": Entry(
                "start a worker of Kafka Connect over any Kafka cluster",
                "odradek.cli.connect_run",
                examples=("odradek connect run", "odradek connect run -b kafka:9092 orders-to-search.json"),
            ),
            "create": Entry(
                "create connectors from files, or change those that there are",
                "odradek.cli.connect_create",
                examples=("odradek connect create orders-to-search.json", "odradek connect create *.json --url http://connect:8083"),
            ),
            "validate": Entry(
                "say what is wrong with the configuration of a connector, and create nothing",
                "odradek.cli.connect_validate",
                examples=("odradek connect validate orders-to-search.json", "odradek connect validate orders-to-search.json -o json"),
            ),
            "try": Entry(
                "show what a sink would get of the next records, and write nothing",
                "odradek.cli.connect_try",
                examples=(
                    "odradek connect try orders-to-search.json --records 10",
                    "odradek connect try orders-to-search.json --latest -o json",
                ),
            ),
            "list": Entry(
                "list connectors, and how they are doing",
                "odradek.cli.connect_list",
                examples=("odradek connect list", "odradek connect list -o json"),
            ),
            "describe": Entry(
                "show the settings of a connector",
                "odradek.cli.connect_describe",
                examples=("odradek connect describe orders-to-search", "odradek connect describe orders-to-search -o json > copy.json"),
            ),
            "status": Entry(
                "show the tasks of a connector, and why they have failed",
                "odradek.cli.connect_status",
                examples=("odradek connect status orders-to-search", "odradek connect status orders-to-search --trace"),
            ),
            "logs": Entry(
                "show what a connector has logged lately",
                "odradek.cli.connect_logs",
                examples=("odradek connect logs orders-to-search", "odradek connect logs orders-to-search -o json"),
            ),
            "pause": Entry(
                "have connectors rest; they keep their connections, with --stop they give them up",
                "odradek.cli.connect_pause",
                examples=("odradek connect pause orders-to-search", "odradek connect pause orders-to-search --stop"),
            ),
            "resume": Entry(
                "have connectors go on that rest or are stopped",
                "odradek.cli.connect_resume",
                examples=("odradek connect resume orders-to-search", "odradek connect resume orders-to-search files-in"),
            ),
            "restart": Entry(
                "start connectors anew with their tasks, or only what has failed",
                "odradek.cli.connect_restart",
                examples=("odradek connect restart orders-to-search", "odradek connect restart orders-to-search --failed"),
            ),
            "offsets": Entry(
                "show how far a connector has come, or have it begin anew",
                "odradek.cli.connect_offsets",
                examples=("odradek connect offsets orders-to-search", "odradek connect offsets orders-to-search --reset --yes"),
            ),
            "letters": Entry(
                "bring back records that a connector could not move",
                verbs={
                    "list": Entry(
                        "show what went wrong, and how often",
                        "odradek.cli.connect_letters_list",
                        examples=("odradek connect letters list orders-to-search", "odradek connect letters list orders-to-search -o json"),
                    ),
                    "show": Entry(
                        "show the records, each with its reason",
                        "odradek.cli.connect_letters_show",
                        examples=(
                            "odradek connect letters show orders-to-search",
                            "odradek connect letters show orders-to-search 0:5 -o json",
                        ),
                    ),
                    "retry": Entry(
                        "send records through the connector again, exactly these and once",
                        "odradek.cli.connect_letters_retry",
                        examples=(
                            "odradek connect letters retry orders-to-search --kind a41f09 --yes",
                            "odradek connect letters retry orders-to-search --all --dry-run",
                        ),
                    ),
                    "discard": Entry(
                        "give records up for good",
                        "odradek.cli.connect_letters_discard",
                        examples=(
                            "odradek connect letters discard orders-to-search 0:5 0:6 --yes",
                            "odradek connect letters discard orders-to-search --all --dry-run",
                        ),
                    ),
                },
            ),
            "delete": Entry(
                "delete connectors; how far they have come stays known",
                "odradek.cli.connect_delete",
                examples=("odradek connect delete orders-to-search --dry-run", "odradek connect delete orders-to-search --yes"),
            ),
        },
    ),
    "mirror": Entry(
        "keep copies of topics in another cluster",
        verbs={
            "run": Entry(
                "copy topics with their settings until it is stopped",
                "odradek.cli.mirror_run",
                examples=("odradek mirror run mm2.properties", "odradek mirror run --from east=kafka:9092 --to west=127.0.0.1:9092"),
            ),
            "status": Entry(
                "show how far the copies are behind, in records and seconds",
                "odradek.cli.mirror_status",
                examples=("odradek mirror status mm2.properties", "odradek mirror status mm2.properties --clusters west -o json"),
            ),
            "failover": Entry(
                "have groups go on in the copies, at the record that is next",
                "odradek.cli.mirror_failover",
                examples=(
                    "odradek mirror failover billing --file mm2.properties --dry-run",
                    "odradek mirror failover billing search --file mm2.properties --yes",
                ),
            ),
        },
    ),
    "schema": Entry(
        "compare schemas, and check them before a registry gets them",
        verbs={
            "diff": Entry(
                "show what has changed between two schemas, and whether readers and writers go on",
                "odradek.cli.schema_diff",
                examples=("odradek schema diff old.avsc new.avsc", "odradek schema diff order.avsc --subject orders-value --version 1"),
            ),
            "check": Entry(
                "ask a registry whether it would take a schema, and if not, why",
                "odradek.cli.schema_check",
                examples=(
                    "odradek schema check order.avsc --subject orders-value",
                    "odradek schema check order.avsc --subject orders-value --registry http://127.0.0.1:8081 --junit report.xml",
                ),
            ),
            "breaks": Entry(
                "find out which consumer groups a new schema breaks",
                "odradek.cli.schema_breaks",
                examples=(
                    "odradek schema breaks order.avsc --subject orders-value",
                    "odradek schema breaks order.avsc --subject orders-value -b 127.0.0.1:9092 -o json",
                ),
            ),
            "sync": Entry(
                "have a registry follow a folder with a file for each subject, or write that folder",
                "odradek.cli.schema_sync",
                examples=("odradek schema sync schemas --dry-run --report plan.md", "odradek schema sync schemas --export"),
            ),
            "export": Entry(
                "write all schemas of a registry into a file, with their ids",
                "odradek.cli.schema_export",
                examples=("odradek schema export schemas.json", "odradek schema export backup.log --form karapace"),
            ),
            "import": Entry(
                "give a registry the schemas of another one, with their ids: Confluent's, Karapace, Apicurio or Glue",
                "odradek.cli.schema_import",
                examples=("odradek schema import schemas.json --dry-run", "odradek schema import apicurio.zip --yes"),
            ),
            "lint": Entry(
                "find what is allowed in a schema and will hurt later",
                "odradek.cli.schema_lint",
                examples=("odradek schema lint order.avsc", "odradek schema lint order.avsc customer.json --allow NO_DOC -o json"),
            ),
        },
    ),
    "produce": Entry(
        "write records to a topic, from standard input or files",
        "odradek.cli.produce",
        examples=("odradek produce orders < orders.ndjson", "odradek produce orders customers.csv --key-from id"),
    ),
    "consume": Entry(
        "print the records of a topic",
        "odradek.cli.consume",
        examples=("odradek consume orders --from '2 hours ago' -e", "odradek consume orders --where 'value.amount > 100' -o json"),
    ),
    "context": Entry(
        "keep several clusters by name, with address and password",
        verbs={
            "add": Entry(
                "save how a cluster is reached",
                "odradek.cli.context_add",
                examples=(
                    "odradek context add local -b 127.0.0.1:9092",
                    "odradek context add production --config client.properties --use",
                ),
            ),
            "list": Entry(
                "list the saved clusters",
                "odradek.cli.context_list",
                examples=("odradek context list", "odradek context list -o json"),
            ),
            "use": Entry(
                "make a saved cluster the one that commands ask without -b",
                "odradek.cli.context_use",
                examples=("odradek context use production", "ODRADEK_CONTEXT=local odradek topic list"),
            ),
            "show": Entry(
                "show the settings of a saved cluster, without passwords",
                "odradek.cli.context_show",
                examples=("odradek context show", "odradek context show production -o yaml"),
            ),
            "remove": Entry(
                "forget saved clusters",
                "odradek.cli.context_remove",
                examples=("odradek context remove local", "odradek context remove local production"),
            ),
        },
    ),
    "generate": Entry(
        "make sample data: people, their orders and clicks, sensors",
        "odradek.cli.generate",
        examples=("odradek generate orders --seed 7 > orders.ndjson", "odradek generate clicks --to clicks --rate 50 -n 100 --skew 1"),
    ),
    "bench": Entry(
        "measure how fast a cluster is, as Kafka's perf tools do",
        verbs={
            "produce": Entry(
                "measure how fast records are written, and how long each takes",
                "odradek.cli.bench_produce",
                examples=(
                    "odradek bench produce speed -n 10000 --size 100",
                    "odradek bench produce speed -n 500 --rate 1000 -z lz4",
                ),
            ),
            "consume": Entry(
                "measure how fast the records of a topic are read",
                "odradek.cli.bench_consume",
                examples=("odradek bench consume orders", "odradek bench consume orders -n 5 -o json"),
            ),
            "latency": Entry(
                "measure how long a record takes from a producer to a consumer",
                "odradek.cli.bench_latency",
                examples=("odradek bench latency speed -n 100", "odradek bench latency speed -n 20 --rate 100 -o json"),
            ),
        },
    ),
    "doctor": Entry(
        "find out why a client cannot work with a cluster",
        "odradek.cli.doctor",
        examples=("odradek doctor -b kafka:9092", "odradek doctor -b 127.0.0.1:9092 --timeout 2s -o json"),
    ),
    "kafka-scripts": Entry(
        "list the scripts of Apache Kafka that odradek is too",
        "odradek.cli.kafka_scripts.aliases",
        examples=("odradek kafka-scripts", "odradek kafka-scripts --into ./bin"),
    ),
    "cluster": Entry(
        "show how a cluster is doing, and balance it",
        verbs={
            "status": Entry(
                "show nodes, the leader of the quorum, and partitions that lack replicas in sync",
                "odradek.cli.cluster_status",
                examples=("odradek cluster status -b 127.0.0.1:9093", "odradek cluster status -o json"),
            ),
            "balance": Entry(
                "give every broker its share of replicas and leaderships, also one that is new",
                "odradek.cli.cluster_balance",
                examples=("odradek cluster balance --dry-run", "odradek cluster balance --throttle 50MB --yes"),
            ),
        },
    ),
    "broker": Entry(
        "list brokers, and empty and remove one that shall go",
        verbs={
            "list": Entry(
                "list the brokers of the cluster, and how much each of them has",
                "odradek.cli.broker_list",
                examples=("odradek broker list -b 127.0.0.1:9093", "odradek broker list -o json"),
            ),
            "drain": Entry(
                "move every replica away from brokers that shall go, or are gone for good",
                "odradek.cli.broker_drain",
                examples=("odradek broker drain 3 --dry-run", "odradek broker drain 3 --throttle 50MB --yes"),
            ),
            "remove": Entry(
                "have the cluster forget a node that is gone for good, and take its vote away",
                "odradek.cli.broker_remove",
                examples=("odradek broker remove 3 --dry-run", "odradek broker remove 3 --yes"),
            ),
        },
    ),
    "storage": Entry(
        "format and show data directories",
        verbs={
            "format": Entry(
                "format the directories of a node, as kafka-storage format does",
                "odradek.cli.storage_format",
                examples=(
                    'odradek storage format --standalone -t "$(odradek storage random-uuid)" -c server.properties',
                    "odradek storage format --standalone --ignore-formatted -t 5L6g3nShT-eMCtK--X86sw -c server.properties",
                ),
            ),
            "info": Entry(
                "show the cluster, node and problems of data directories",
                "odradek.cli.storage_info",
                examples=("odradek storage info -c server.properties", "odradek storage info --data ./data"),
            ),
            "random-uuid": Entry(
                "print a random id for a new cluster",
                "odradek.cli.storage_random_uuid",
                examples=("odradek storage random-uuid", 'odradek storage format -t "$(odradek storage random-uuid)" -c server.properties'),
            ),
        },
    ),
    "log": Entry(
        "show the files of a partition",
        verbs={
            "dump": Entry(
                "print segments, indexes, snapshots and checkpoints",
                "odradek.cli.log_dump",
                examples=("odradek log dump data/orders-0 --records", "odradek log dump data/__cluster_metadata-0/*.checkpoint"),
            ),
        },
    ),
    "tier": Entry(
        "show and check what is in the remote store",
        verbs={
            "status": Entry(
                "show what of each topic is remote, what is local, and what waits and why",
                "odradek.cli.tier_status",
                examples=("odradek tier status", "odradek tier status orders -b 127.0.0.1:9093 -o json"),
            ),
            "check": Entry(
                "compare the store with what the cluster knows of it, and remove what nobody knows",
                "odradek.cli.tier_check",
                examples=("odradek tier check -c server.properties", "odradek tier check --store s3://archive/kafka --remove"),
            ),
        },
    ),
    "quorum": Entry(
        "show and change who keeps the cluster's metadata",
        verbs={
            "describe": Entry(
                "show the leader, the voters and the observers of the quorum, and their lag",
                "odradek.cli.quorum_describe",
                examples=("odradek quorum describe -b 127.0.0.1:9093", "odradek quorum describe -o json"),
            ),
            "add-voter": Entry(
                "give a running controller a vote",
                "odradek.cli.quorum_add_voter",
                examples=(
                    "odradek quorum add-voter 4 kafka-4:9093 --dry-run",
                    "odradek quorum add-voter 4 kafka-4:9093 --yes",
                ),
                aliases=("add-controller",),
            ),
            "remove-voter": Entry(
                "take the vote of a controller away",
                "odradek.cli.quorum_remove_voter",
                examples=("odradek quorum remove-voter 4 --dry-run", "odradek quorum remove-voter 4 --yes"),
                aliases=("remove-controller",),
            ),
        },
    ),
    "feature": Entry(
        "show and change what all nodes of a cluster have agreed on",
        verbs={
            "list": Entry(
                "list the features of the cluster, with their levels",
                "odradek.cli.feature_list",
                examples=("odradek feature list -b 127.0.0.1:9093", "odradek feature list -o json"),
            ),
            "set": Entry(
                "move features to other levels, as after an upgrade",
                "odradek.cli.feature_set",
                examples=("odradek feature set kraft.version=1 --dry-run", "odradek feature set metadata.version=30 --yes"),
            ),
        },
    ),
    "topic": Entry(
        "list, describe, create, alter, delete and export topics",
        verbs={
            "list": Entry(
                "list the topics of the cluster",
                "odradek.cli.topic_list",
                examples=("odradek topic list --exclude-internal", "odradek topic list -o json"),
            ),
            "describe": Entry(
                "show the partitions of topics, with --why also why replicas are not in sync",
                "odradek.cli.topic_describe",
                examples=("odradek topic describe orders", "odradek topic describe --all-topics --why"),
            ),
            "create": Entry(
                "create topics",
                "odradek.cli.topic_create",
                examples=(
                    "odradek topic create payments --partitions 6 --dry-run",
                    "odradek topic create payments --set retention.ms=86400000 --if-not-exists",
                ),
            ),
            "alter": Entry(
                "change the partitions, replicas and settings of topics",
                "odradek.cli.topic_alter",
                examples=(
                    "odradek topic alter orders --partitions 12 --dry-run",
                    "odradek topic alter orders --set retention.ms=86400000 --unset segment.bytes --yes",
                ),
            ),
            "grow": Entry(
                "give a topic more partitions, with a warning about its keys",
                "odradek.cli.topic_grow",
                examples=("odradek topic grow orders 12 --dry-run", "odradek topic grow orders 12 --yes"),
            ),
            "copy": Entry(
                "copy the records of a topic to another one, also of another cluster",
                "odradek.cli.topic_copy",
                examples=("odradek topic copy orders orders-copy", "odradek topic copy orders orders-test --from 2h --to-context local"),
            ),
            "truncate": Entry(
                "delete the records of topics, all or old ones, and keep the topics",
                "odradek.cli.topic_truncate",
                examples=("odradek topic truncate orders --before 7d --dry-run", "odradek topic truncate orders --before -2 --yes"),
            ),
            "compact": Entry(
                "compact topics now, with --dry-run only say how much room that makes",
                "odradek.cli.topic_compact",
                examples=("odradek topic compact customers --dry-run", "odradek topic compact customers --yes"),
            ),
            "delete": Entry(
                "delete topics with all their records",
                "odradek.cli.topic_delete",
                examples=("odradek topic delete orders --dry-run", "odradek topic delete payments --if-exists --yes"),
            ),
            "export": Entry(
                "write the records of a topic to Parquet files, for DuckDB, pandas, Spark and others",
                "odradek.cli.topic_export",
                examples=(
                    "odradek topic export orders --to orders.parquet --from 7d",
                    "odradek topic export orders --to ./orders-table --resume",
                ),
            ),
        },
    ),
    "config": Entry(
        "show and change settings of topics, brokers and others",
        verbs={
            "describe": Entry(
                "show the settings that a resource has of its own, with --all also what else holds",
                "odradek.cli.config_describe",
                examples=("odradek config describe topic orders", "odradek config describe broker --all -o json"),
            ),
            "alter": Entry(
                "set settings of resources, or take them away",
                "odradek.cli.config_alter",
                examples=(
                    "odradek config alter topic orders --set retention.ms=86400000 --dry-run",
                    "odradek config alter group readers --set consumer.session.timeout.ms=50000 --yes",
                ),
            ),
        },
    ),
    "acl": Entry(
        "say who may do what, and why",
        verbs={
            "list": Entry(
                "list who may do what, in plain sentences",
                "odradek.cli.acl_list",
                examples=("odradek acl list --user alice", "odradek acl list orders -o json"),
            ),
            "create": Entry(
                "let somebody do something, or forbid it",
                "odradek.cli.acl_create",
                examples=(
                    "odradek acl create --user alice --read 'orders*' --read group:readers --dry-run",
                    "odradek acl create --user bob --all payroll --deny --yes",
                ),
            ),
            "delete": Entry(
                "take back what was allowed or forbidden",
                "odradek.cli.acl_delete",
                examples=("odradek acl delete --user alice --dry-run", "odradek acl delete --user bob --all payroll --deny --yes"),
            ),
            "test": Entry(
                "ask whether somebody may do something, and by which entry",
                "odradek.cli.acl_test",
                examples=("odradek acl test --user alice --read orders", "odradek acl test --user bob --write payroll --host 10.0.0.7"),
            ),
        },
    ),
    "user": Entry(
        "look after users and their passwords",
        verbs={
            "list": Entry(
                "list who can log in with SCRAM",
                "odradek.cli.user_list",
                examples=("odradek user list", "odradek user list alice -o json"),
            ),
            "create": Entry(
                "let somebody log in with a password",
                "odradek.cli.user_create",
                examples=(
                    "odradek user create alice --password-file secret.txt",
                    "odradek user create bob --mechanism SCRAM-SHA-512 --dry-run",
                ),
            ),
            "password": Entry(
                "give a user another password",
                "odradek.cli.user_password",
                examples=(
                    "odradek user password alice --dry-run",
                    "odradek user password alice --password-stdin --yes < secret.txt",
                ),
            ),
            "delete": Entry(
                "take the password of a user away",
                "odradek.cli.user_delete",
                examples=("odradek user delete alice --dry-run", "odradek user delete alice --yes"),
            ),
        },
    ),
    "quota": Entry(
        "say how much users, clients and addresses may use",
        verbs={
            "list": Entry(
                "list quotas, in plain sentences",
                "odradek.cli.quota_list",
                examples=("odradek quota list --user alice", "odradek quota list -o json"),
            ),
            "set": Entry(
                "set how much somebody may use",
                "odradek.cli.quota_set",
                examples=(
                    "odradek quota set --user alice --client-id reporting --fetch 10MB --yes",
                    "odradek quota set --user '*' --processor 50 --dry-run",
                ),
            ),
            "remove": Entry(
                "take quotas away",
                "odradek.cli.quota_remove",
                examples=("odradek quota remove --user alice --fetch --dry-run", "odradek quota remove --ip 10.0.0.7 --yes"),
            ),
        },
    ),
    "certificate": Entry(
        "make certificates, and see when they expire",
        verbs={
            "create": Entry(
                "make a certificate, and an authority with the first one; prints the settings",
                "odradek.cli.certificate_create",
                examples=(
                    "odradek certificate create node1 --host node1.example,10.0.0.7",
                    "odradek certificate create alice > client.properties",
                ),
            ),
            "show": Entry(
                "show whom certificates are for, and when they expire",
                "odradek.cli.certificate_show",
                examples=("odradek certificate show certificates/alice.pem", "odradek certificate show certificates/alice.pem -o json"),
            ),
        },
    ),
    "group": Entry(
        "show consumer groups, reset and delete their offsets",
        verbs={
            "list": Entry(
                "list the groups of the cluster, with --lag also their lag",
                "odradek.cli.group_list",
                examples=("odradek group list --lag", "odradek group list --state Empty -o json"),
            ),
            "describe": Entry(
                "show the state of groups, and their lag in each partition",
                "odradek.cli.group_describe",
                examples=("odradek group describe readers", "odradek group describe --all-groups -o json"),
            ),
            "members": Entry(
                "show the members of groups and their assignments",
                "odradek.cli.group_members",
                examples=("odradek group members readers", "odradek group members --all-groups -o json"),
            ),
            "reset-offsets": Entry(
                "reset the committed offsets of groups without members",
                "odradek.cli.group_reset_offsets",
                examples=(
                    "odradek group reset-offsets readers --topic orders --to-earliest --dry-run",
                    "odradek group reset-offsets readers --all-topics --by-duration 2h --yes",
                ),
            ),
            "delete": Entry(
                "delete groups without members, with their committed offsets",
                "odradek.cli.group_delete",
                examples=("odradek group delete readers --dry-run", "odradek group delete readers --yes"),
            ),
            "delete-offsets": Entry(
                "delete a group's committed offsets of some topics",
                "odradek.cli.group_delete_offsets",
                examples=(
                    "odradek group delete-offsets readers --topic orders:0 --dry-run",
                    "odradek group delete-offsets readers --topic orders --yes",
                ),
            ),
        },
    ),
    "transaction": Entry(
        "show transactions, and end hanging ones",
        verbs={
            "list": Entry(
                "list the transactional ids of the cluster",
                "odradek.cli.transaction_list",
                examples=("odradek transaction list --state Ongoing", "odradek transaction list --running-longer-than 15m -o json"),
            ),
            "describe": Entry(
                "show the state of transactional ids, and the partitions of open transactions",
                "odradek.cli.transaction_describe",
                examples=("odradek transaction describe copier", "odradek transaction describe copier -o json"),
            ),
            "describe-producers": Entry(
                "show the producers of a partition, and their open transactions",
                "odradek.cli.transaction_describe_producers",
                examples=(
                    "odradek transaction describe-producers --topic orders --partition 0",
                    "odradek transaction describe-producers --topic orders --partition 0 -o json",
                ),
            ),
            "find-hanging": Entry(
                "list open transactions that no coordinator will end",
                "odradek.cli.transaction_find_hanging",
                examples=(
                    "odradek transaction find-hanging --topic orders",
                    "odradek transaction find-hanging --broker-id 1 --max-transaction-timeout 1h",
                ),
            ),
            "abort": Entry(
                "end a hanging transaction in a partition with an abort marker",
                "odradek.cli.transaction_abort",
                examples=(
                    "odradek transaction abort --topic orders --partition 0 --start-offset 0 --dry-run",
                    "odradek transaction abort --topic orders --partition 0 --start-offset 0 --yes",
                ),
            ),
            "force-terminate": Entry(
                "fence the producer of a transactional id, and abort its transaction",
                "odradek.cli.transaction_force_terminate",
                examples=("odradek transaction force-terminate copier --dry-run", "odradek transaction force-terminate copier --yes"),
                aliases=("forceTerminateTransaction",),
            ),
        },
    ),
    "completion": Entry(
        "teach bash, zsh or fish commands, topics and groups",
        "odradek.cli.completion",
        examples=("odradek completion bash", "odradek completion fish > odradek.fish"),
    ),
    "version": Entry(
        "print the version, with -v also which modules run compiled",
        "odradek.cli.version",
        examples=("odradek version", "odradek version -o json"),
    ),
}
