"""An in-memory copy of the znodes that hold Kafka's metadata (`ZkData.scala`)."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from odradek.migration.findings import MigrationFailed

# An authorizer creates this znode when it starts, even if there are no ACLs. Brokers without an authorizer do not.
ACLS: Final = "/kafka-acl"
BROKER_IDS: Final = "/brokers/ids"
CONTROLLER_EPOCH: Final = "/controller_epoch"
CONSUMERS: Final = "/consumers"
TOPICS: Final = "/brokers/topics"
# Kafka's tools add a child to one of these with each change of a config or an ACL, even if no broker runs. The children are not copied.
NOTIFICATIONS: Final = ("/config/changes", "/kafka-acl-changes", "/kafka-acl-extended-changes")
# The znode name of a default entity. Other entity names are URL-encoded, so they cannot collide with it.
DEFAULT_ENTITY: Final = "<default>"
# These are copied with all their descendants. TOPICS and CONSUMERS are large, so they are copied only in part.
SUBTREES: Final = (
    "/admin/delete_topics",
    "/admin/reassign_partitions",
    BROKER_IDS,
    "/cluster/id",
    "/config/brokers",
    "/config/clients",
    "/config/ips",
    "/config/topics",
    "/config/users",
    CONTROLLER_EPOCH,
    "/delegation_token/tokens",
    ACLS,
    "/kafka-acl-extended",
    "/latest_producer_id_block",
    "/migration",
)


def state_path(topic: str, partition: int | str) -> str:
    """The znode with a partition's leader, leader epoch and ISR."""
    return f"{TOPICS}/{topic}/partitions/{partition}/state"


class Znode(NamedTuple):
    """`version` counts the changes of the data. `created_zxid` distinguishes a znode from an earlier one at the same path.

    `child_version` counts the creations and deletions of children.
    """

    data: bytes
    version: int = 0
    created_zxid: int = 0
    child_version: int = 0


class Tree:
    """Znodes by their path below the chroot."""

    def __init__(self, znodes: Mapping[str, Znode]) -> None:
        self.znodes = znodes
        self._children: dict[str, list[str]] = {}
        for path in sorted(znodes):
            parent, _, name = path.rpartition("/")
            self._children.setdefault(parent, []).append(name)

    def children(self, path: str) -> Sequence[str]:
        """The names of a znode's children, sorted."""
        return self._children.get(path, ())

    def document(self, path: str) -> dict[str, Any]:
        """The JSON object in a znode. It is empty if the znode is missing or has no data."""
        znode = self.znodes.get(path)
        if znode is None or not znode.data:
            return {}
        with parsing(path):
            content = json.loads(znode.data)
            if not isinstance(content, dict):
                raise TypeError
        return content

    def config(self, path: str) -> dict[str, str]:
        """The settings of a config entity, sorted by name."""
        with parsing(path):
            config = dict(sorted(self.document(path).get("config", {}).items()))
            if not all(isinstance(value, str) for value in config.values()):
                raise TypeError
        return config


@contextmanager
def parsing(path: str) -> Iterator[None]:
    """Report malformed content as a failure that names the znode. The content is not shown, because it may hold credentials."""
    try:
        yield
    except (AttributeError, KeyError, TypeError, ValueError) as error:
        raise MigrationFailed(
            f"the znode {path} does not have the format of Apache Kafka 2.8 to 3.9", "inspect it with zookeeper-shell, and repair it"
        ) from error
