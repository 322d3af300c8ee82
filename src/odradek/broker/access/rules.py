"""The table of permissions that each API requires (`KafkaApis`, `ControllerApis`). COMPATIBILITY.md documents the same table.

A permission is written `READ GROUP group_id`: the operation, the resource type, and the request field that names the resource.
`topics.name` is the field `name` of each element of `topics`. `topics` alone is a list of names, or of topics that have a name or an id. A
permission without a field applies to the cluster. `SUBJECT` means that each element specifies its resource type.

- `whole`: the whole request is denied unless the client has all of these.
- `each`: each resource in the request is authorized separately.
- `shown`: unauthorized resources are omitted from the response.
- `instead`: this permission replaces all the others.
- `by_handler`: a description of the checks in the API's handler.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from odradek.protocol import api_keys
from odradek.security.acl import AclOperation, ResourceKind

SUBJECT: Final = "SUBJECT"


class Need(NamedTuple):
    """One required permission. `resource` is None if the request specifies the type. `path` is empty for the cluster."""

    operation: AclOperation
    resource: ResourceKind | None
    path: tuple[str, ...] = ()

    def __str__(self) -> str:
        resource = "of its type" if self.resource is None else self.resource.name
        return f"{self.operation.name} {resource}"


class Rule(NamedTuple):
    """The permissions that an API requires. An empty rule allows every authenticated client."""

    whole: tuple[Need, ...] = ()
    each: Need | None = None
    shown: Need | None = None
    instead: Need | None = None
    by_handler: str = ""


def _need(text: str) -> Need:
    operation, resource, *path = text.split(" ")
    kind = None if resource == SUBJECT else ResourceKind[resource]
    return Need(AclOperation[operation], kind, tuple(path[0].split(".")) if path else ())


def _rule(*whole: str, each: str = "", shown: str = "", instead: str = "", by_handler: str = "") -> Rule:
    return Rule(
        tuple(_need(one) for one in whole),
        _need(each) if each else None,
        _need(shown) if shown else None,
        _need(instead) if instead else None,
        by_handler,
    )


_BETWEEN_NODES: Final = _rule("CLUSTER_ACTION CLUSTER")
_DESCRIBE: Final = _rule("DESCRIBE CLUSTER")
_ALTER: Final = _rule("ALTER CLUSTER")
_MEMBER: Final = _rule("READ GROUP group_id")
_EVERYBODY: Final = _rule()

RULES: Final[Mapping[int, Rule]] = {
    api_keys.PRODUCE: _rule(by_handler="WRITE TOPIC for each; WRITE TRANSACTIONAL_ID for records of a transaction"),
    api_keys.FETCH: _rule(by_handler="READ TOPIC for each; CLUSTER_ACTION CLUSTER for a follower"),
    api_keys.LIST_OFFSETS: _rule(each="DESCRIBE TOPIC topics.name"),
    api_keys.METADATA: _rule(by_handler="DESCRIBE TOPIC for each; CREATE CLUSTER or CREATE TOPIC for one that is created"),
    api_keys.OFFSET_COMMIT: _rule("READ GROUP group_id", each="READ TOPIC topics"),
    api_keys.OFFSET_FETCH: _rule(by_handler="DESCRIBE GROUP for each; DESCRIBE TOPIC for each"),
    api_keys.FIND_COORDINATOR: _rule(
        by_handler="DESCRIBE GROUP or DESCRIBE TRANSACTIONAL_ID for each; CLUSTER_ACTION CLUSTER for share groups"
    ),
    api_keys.JOIN_GROUP: _MEMBER,
    api_keys.HEARTBEAT: _MEMBER,
    api_keys.LEAVE_GROUP: _MEMBER,
    api_keys.SYNC_GROUP: _MEMBER,
    api_keys.DESCRIBE_GROUPS: _rule(each="DESCRIBE GROUP groups"),
    api_keys.LIST_GROUPS: _rule(shown="DESCRIBE GROUP groups.group_id", instead="DESCRIBE CLUSTER"),
    api_keys.SASL_HANDSHAKE: _EVERYBODY,
    api_keys.API_VERSIONS: _EVERYBODY,
    api_keys.CREATE_TOPICS: _rule(
        each="CREATE TOPIC topics.name", instead="CREATE CLUSTER", by_handler="DESCRIBE_CONFIGS TOPIC for the settings in the response"
    ),
    api_keys.DELETE_TOPICS: _rule(
        each="DELETE TOPIC topics",
        instead="DELETE CLUSTER",
        by_handler="DESCRIBE TOPIC for one given by name, and for the name that an id resolves to",
    ),
    api_keys.DELETE_RECORDS: _rule(each="DELETE TOPIC topics.name"),
    api_keys.INIT_PRODUCER_ID: _rule(
        by_handler="WRITE TRANSACTIONAL_ID, and TWO_PHASE_COMMIT if requested; without an id IDEMPOTENT_WRITE CLUSTER or WRITE on any TOPIC"
    ),
    api_keys.OFFSET_FOR_LEADER_EPOCH: _rule(each="DESCRIBE TOPIC topics.topic", instead="CLUSTER_ACTION CLUSTER"),
    api_keys.ADD_PARTITIONS_TO_TXN: _rule(
        by_handler="WRITE TRANSACTIONAL_ID and WRITE TOPIC for each; CLUSTER_ACTION CLUSTER for a broker"
    ),
    api_keys.ADD_OFFSETS_TO_TXN: _rule("WRITE TRANSACTIONAL_ID transactional_id", "READ GROUP group_id"),
    api_keys.END_TXN: _rule("WRITE TRANSACTIONAL_ID transactional_id"),
    api_keys.WRITE_TXN_MARKERS: _rule("CLUSTER_ACTION CLUSTER", instead="ALTER CLUSTER"),
    api_keys.TXN_OFFSET_COMMIT: _rule("WRITE TRANSACTIONAL_ID transactional_id", "READ GROUP group_id", each="READ TOPIC topics"),
    api_keys.DESCRIBE_ACLS: _DESCRIBE,
    api_keys.CREATE_ACLS: _ALTER,
    api_keys.DELETE_ACLS: _ALTER,
    api_keys.DESCRIBE_CONFIGS: _rule(each="DESCRIBE_CONFIGS SUBJECT resources.resource_name"),
    api_keys.ALTER_CONFIGS: _rule(each="ALTER_CONFIGS SUBJECT resources.resource_name"),
    api_keys.ALTER_REPLICA_LOG_DIRS: _ALTER,
    api_keys.DESCRIBE_LOG_DIRS: _DESCRIBE,
    api_keys.SASL_AUTHENTICATE: _EVERYBODY,
    api_keys.CREATE_PARTITIONS: _rule(each="ALTER TOPIC topics.name"),
    api_keys.CREATE_DELEGATION_TOKEN: _rule(by_handler="CREATE_TOKENS USER for another user's token"),
    api_keys.RENEW_DELEGATION_TOKEN: _EVERYBODY,
    api_keys.EXPIRE_DELEGATION_TOKEN: _EVERYBODY,
    api_keys.DESCRIBE_DELEGATION_TOKEN: _rule(by_handler="DESCRIBE DELEGATION_TOKEN or DESCRIBE_TOKENS USER for tokens of others"),
    api_keys.DELETE_GROUPS: _rule(each="DELETE GROUP groups_names"),
    api_keys.ELECT_LEADERS: _ALTER,
    api_keys.INCREMENTAL_ALTER_CONFIGS: _rule(each="ALTER_CONFIGS SUBJECT resources.resource_name"),
    api_keys.ALTER_PARTITION_REASSIGNMENTS: _ALTER,
    api_keys.LIST_PARTITION_REASSIGNMENTS: _DESCRIBE,
    api_keys.OFFSET_DELETE: _rule("DELETE GROUP group_id", each="READ TOPIC topics.name"),
    api_keys.DESCRIBE_CLIENT_QUOTAS: _rule("DESCRIBE_CONFIGS CLUSTER"),
    api_keys.ALTER_CLIENT_QUOTAS: _rule("ALTER_CONFIGS CLUSTER"),
    api_keys.DESCRIBE_USER_SCRAM_CREDENTIALS: _DESCRIBE,
    api_keys.ALTER_USER_SCRAM_CREDENTIALS: _ALTER,
    api_keys.VOTE: _BETWEEN_NODES,
    api_keys.BEGIN_QUORUM_EPOCH: _BETWEEN_NODES,
    api_keys.END_QUORUM_EPOCH: _BETWEEN_NODES,
    api_keys.DESCRIBE_QUORUM: _DESCRIBE,
    api_keys.ALTER_PARTITION: _BETWEEN_NODES,
    api_keys.UPDATE_FEATURES: _ALTER,
    api_keys.ENVELOPE: _BETWEEN_NODES,
    api_keys.FETCH_SNAPSHOT: _BETWEEN_NODES,
    api_keys.DESCRIBE_CLUSTER: _rule(by_handler="DESCRIBE CLUSTER for the authorized operations; ALTER CLUSTER on a controller"),
    api_keys.DESCRIBE_PRODUCERS: _rule(each="READ TOPIC topics.name"),
    api_keys.BROKER_REGISTRATION: _BETWEEN_NODES,
    api_keys.BROKER_HEARTBEAT: _BETWEEN_NODES,
    api_keys.UNREGISTER_BROKER: _ALTER,
    api_keys.DESCRIBE_TRANSACTIONS: _rule(
        each="DESCRIBE TRANSACTIONAL_ID transactional_ids", by_handler="DESCRIBE TOPIC for each that is shown"
    ),
    api_keys.LIST_TRANSACTIONS: _rule(shown="DESCRIBE TRANSACTIONAL_ID transaction_states.transactional_id"),
    api_keys.ALLOCATE_PRODUCER_IDS: _BETWEEN_NODES,
    api_keys.CONSUMER_GROUP_HEARTBEAT: _rule("READ GROUP group_id", by_handler="DESCRIBE TOPIC for all that are subscribed to by name"),
    api_keys.CONSUMER_GROUP_DESCRIBE: _rule(each="DESCRIBE GROUP group_ids", by_handler="DESCRIBE TOPIC for all that are assigned"),
    api_keys.CONTROLLER_REGISTRATION: _BETWEEN_NODES,
    api_keys.GET_TELEMETRY_SUBSCRIPTIONS: _EVERYBODY,
    api_keys.PUSH_TELEMETRY: _EVERYBODY,
    api_keys.ASSIGN_REPLICAS_TO_DIRS: _BETWEEN_NODES,
    api_keys.LIST_CONFIG_RESOURCES: _rule("DESCRIBE_CONFIGS CLUSTER"),
    api_keys.DESCRIBE_TOPIC_PARTITIONS: _rule(by_handler="DESCRIBE TOPIC for each"),
    api_keys.SHARE_GROUP_HEARTBEAT: _rule("READ GROUP group_id", by_handler="DESCRIBE TOPIC for all subscribed topics"),
    api_keys.SHARE_GROUP_DESCRIBE: _rule(each="DESCRIBE GROUP group_ids", by_handler="DESCRIBE TOPIC for all assigned topics"),
    api_keys.SHARE_FETCH: _rule("READ GROUP group_id", by_handler="READ TOPIC for each"),
    api_keys.SHARE_ACKNOWLEDGE: _rule("READ GROUP group_id", by_handler="READ TOPIC for each"),
    api_keys.ADD_RAFT_VOTER: _ALTER,
    api_keys.REMOVE_RAFT_VOTER: _ALTER,
    api_keys.UPDATE_RAFT_VOTER: _BETWEEN_NODES,
    api_keys.INITIALIZE_SHARE_GROUP_STATE: _BETWEEN_NODES,
    api_keys.READ_SHARE_GROUP_STATE: _BETWEEN_NODES,
    api_keys.WRITE_SHARE_GROUP_STATE: _BETWEEN_NODES,
    api_keys.DELETE_SHARE_GROUP_STATE: _BETWEEN_NODES,
    api_keys.READ_SHARE_GROUP_STATE_SUMMARY: _BETWEEN_NODES,
    api_keys.STREAMS_GROUP_HEARTBEAT: _rule(
        "READ GROUP group_id", by_handler="DESCRIBE TOPIC for all of the topology; CREATE to have internal topics created"
    ),
    api_keys.STREAMS_GROUP_DESCRIBE: _rule(each="DESCRIBE GROUP group_ids", by_handler="DESCRIBE TOPIC for all of the topology"),
    api_keys.DESCRIBE_SHARE_GROUP_OFFSETS: _rule(each="DESCRIBE GROUP groups.group_id", by_handler="DESCRIBE TOPIC for each"),
    api_keys.ALTER_SHARE_GROUP_OFFSETS: _rule("READ GROUP group_id", by_handler="READ TOPIC for each"),
    api_keys.DELETE_SHARE_GROUP_OFFSETS: _rule("DELETE GROUP group_id", by_handler="READ TOPIC for each"),
    api_keys.STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: _MEMBER,
    api_keys.UNREGISTER_CONTROLLER: _ALTER,
}

# Overrides for controller listeners.
RULES_ON_CONTROLLER: Final[Mapping[int, Rule]] = {api_keys.FETCH: _BETWEEN_NODES, api_keys.DESCRIBE_CLUSTER: _ALTER}
