"""Formats a container's storage on its first start.

Storage is formatted only if every directory is missing or empty. An empty directory next to formatted ones may be a volume that failed to
mount, so it is not formatted, and the node reports it.
"""

from __future__ import annotations

import secrets
from typing import Final

from odradek.base.errors import StartRefused
from odradek.broker.formatting import FormatRequest, InitialQuorum, inspect_directories, is_first_start
from odradek.broker.loopback import LOOPBACK_IPV4, LOOPBACK_IPV6
from odradek.broker.quorum.machine_name import registered_endpoints
from odradek.broker.quorum.voters import initial_voters
from odradek.cli.node.container.variables import ContainerNode
from odradek.cli.storage.scram_argument import SALT_SIZE, password_record
from odradek.config.broker.listeners import LOCALHOST, WILDCARD_HOSTS, controller_listeners
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_BOOTSTRAP_SERVERS, CONTROLLER_QUORUM_VOTERS, NODE_ID
from odradek.config.broker.quorum_addresses import parse_bootstrap_servers
from odradek.config.settings import Settings
from odradek.storage.files.filesystem import FileSystem

# The default of the apache/kafka image. It is fixed, because the nodes of a compose file without CLUSTER_ID must agree on it.
CLUSTER_ID_DEFAULT: Final = "5L6g3nShT-eMCtK--X86sw"
_LOCALHOST_NAMES: Final = (LOCALHOST, LOOPBACK_IPV4, LOOPBACK_IPV6)


def plan_format(node: ContainerNode, settings: Settings, filesystem: FileSystem) -> FormatRequest | None:
    """Return how to format the node's storage, or None if it must not be formatted.

    Raises:
        StartRefused: the storage belongs to another cluster or holds other files, or the quorum is defined twice.
        SettingError: the initial controllers are invalid.
    """
    if not node.may_format or not is_first_start(settings, filesystem):
        stored = inspect_directories(settings, filesystem).meta
        if stored is not None and node.cluster_id not in (None, stored.cluster_id):
            raise StartRefused(
                f"the environment sets cluster id {node.cluster_id}, but the storage belongs to cluster {stored.cluster_id}; "
                "correct the variable or mount another volume, because storage is never reformatted"
            )
        return None
    quorum = _initial_quorum(node, settings)
    return FormatRequest(
        cluster_id=node.cluster_id or CLUSTER_ID_DEFAULT,
        quorum=quorum,
        voters=None if node.initial_controllers is None else initial_voters(settings, node.initial_controllers),
        users=[password_record(user.mechanism, user.name, user.password, secrets.token_bytes(SALT_SIZE)) for user in node.scram_users],
        has_automatic_replication=True,
    )


def creates_cluster_alone(request: FormatRequest, settings: Settings) -> bool:
    """Whether the node is the only voter, so that no other node can give it the metadata of a lost volume."""
    if request.quorum is InitialQuorum.STATIC:
        return [voter.partition("@")[0].strip() for voter in settings[CONTROLLER_QUORUM_VOTERS]] == [str(settings[NODE_ID])]
    return request.quorum is InitialQuorum.STANDALONE or (request.voters is not None and len(request.voters.by_node_id) == 1)


def _initial_quorum(node: ContainerNode, settings: Settings) -> InitialQuorum:
    if settings[CONTROLLER_QUORUM_VOTERS]:
        if node.initial_controllers is not None:
            raise StartRefused("KAFKA_INITIAL_CONTROLLERS and controller.quorum.voters both define the voters; remove one")
        return InitialQuorum.STATIC
    if node.initial_controllers is not None:
        return InitialQuorum.NAMED
    # A node that formats as standalone while others exist would create a second cluster, so it must be its own only bootstrap server.
    servers = parse_bootstrap_servers(settings[CONTROLLER_QUORUM_BOOTSTRAP_SERVERS])
    bound = controller_listeners(settings)[:1]
    own = [*bound, *registered_endpoints(settings, bound, {})]
    is_alone = all(any(one.port == server.port and _is_own_host(server.host, one.host) for one in own) for server in servers)
    return InitialQuorum.STANDALONE if own and is_alone else InitialQuorum.NONE


def _is_own_host(host: str, listener_host: str) -> bool:
    """Whether `host` reaches a listener on `listener_host`. Other nodes may use the same port on another loopback address."""
    return host == listener_host or (host in _LOCALHOST_NAMES and listener_host in (*_LOCALHOST_NAMES, *WILDCARD_HOSTS))
