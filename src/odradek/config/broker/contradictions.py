"""Validates combinations of broker settings (`KafkaConfig.validateValues`). The role-specific checks are in `roles`.

Each check raises one message that names the settings, their values and what is allowed. The most fundamental checks run first, so that the
first message reports a cause and not a consequence.
"""

from __future__ import annotations

from collections.abc import Callable

from odradek.base.errors import SettingError
from odradek.config.broker import log_settings as log
from odradek.config.broker import network_settings as network
from odradek.config.broker import node_settings as node
from odradek.config.broker import replication_settings as replication
from odradek.config.broker import streams_group_settings as streams
from odradek.config.broker.group_settings import GROUP_COORDINATOR_REBALANCE_PROTOCOLS
from odradek.config.broker.listeners import (
    advertised_listeners,
    inter_broker_listener_name,
    listeners,
)
from odradek.config.broker.own_settings import SUPER_USERS
from odradek.config.broker.precedence import cordoned_log_directories, log_directories, retention_ms, segment_jitter_ms, segment_ms
from odradek.config.broker.remote_store import metadata_topic_settings, store_address
from odradek.config.broker.roles import check_listeners, check_quorum, is_broker
from odradek.config.broker.security_settings import AUTHORIZER_CLASS_NAME, STANDARD_AUTHORIZER
from odradek.config.broker.streams_group_settings import GROUP_STREAMS_TOPOLOGY_DESCRIPTION_PLUGIN_CLASS, IN_MEMORY_DESCRIPTION_PLUGIN
from odradek.config.setting import Setting
from odradek.config.settings import Settings
from odradek.config.value_text import has_duplicates

NON_ROUTABLE_HOST = "0.0.0.0"
_CLEANER_BUFFER_SIZE_MIN = 1 << 20


def contradictions(settings: Settings) -> list[str]:
    """Return a message for each conflict between settings."""
    sentences = []
    for check in _CHECKS:
        try:
            check(settings)
        except SettingError as error:
            sentences.append(str(error))
    # A malformed listener fails several checks with the same message.
    return list(dict.fromkeys(sentences))


def refuse_contradictions(settings: Settings) -> None:
    """Reject conflicting settings.

    Raises:
        SettingError: the message names the first conflict and what is allowed.
    """
    for sentence in contradictions(settings):
        raise SettingError(sentence)


def _check_node_id(settings: Settings) -> None:
    node_id, broker_id = settings[node.NODE_ID], settings[node.BROKER_ID]
    if node_id != broker_id:
        raise SettingError(f"node.id={node_id} and broker.id={broker_id} are synonyms and must be equal.")


def _check_early_listeners(settings: Settings) -> None:
    names = [endpoint.name for endpoint in listeners(settings)]
    for name in settings[node.EARLY_START_LISTENERS] or ():
        if name.upper() not in names:
            raise SettingError(
                f"Invalid value {name} for configuration early.start.listeners: no such listener; listeners has {', '.join(names)}"
            )


def _check_advertised(settings: Settings) -> None:
    names = {endpoint.name for endpoint in listeners(settings)}
    broker_names = names - set(settings[node.CONTROLLER_LISTENER_NAMES])
    advertised = advertised_listeners(settings)
    advertised_names = {endpoint.name for endpoint in advertised}
    for endpoint in advertised:
        if endpoint.host == NON_ROUTABLE_HOST:
            raise SettingError(
                f"Invalid value {endpoint} for configuration advertised.listeners: clients cannot connect to {NON_ROUTABLE_HOST}; use an "
                "address that reaches this node, or omit the listener to advertise the address that each client connected to"
            )
        if endpoint.name not in names:
            raise SettingError(
                f"Invalid value {endpoint} for configuration advertised.listeners: "
                f"this node has no listener {endpoint.name}; listeners has {', '.join(sorted(names))}"
            )
    if is_broker(settings) and settings.is_given(network.ADVERTISED_LISTENERS) and not advertised_names & broker_names:
        raise SettingError(
            f"Invalid value {','.join(map(str, advertised))} for configuration advertised.listeners: it includes no client listener; "
            f"choose from {', '.join(sorted(broker_names))}"
        )


def _check_inter_broker(settings: Settings) -> None:
    if not is_broker(settings):
        return
    broker_names = {endpoint.name for endpoint in listeners(settings)} - set(settings[node.CONTROLLER_LISTENER_NAMES])
    advertised_names = {endpoint.name for endpoint in advertised_listeners(settings)}
    inter_broker = inter_broker_listener_name(settings)
    reachable = advertised_names & broker_names or broker_names
    # A single node never connects to itself, so the listener must exist only if it was configured explicitly.
    naming = next(
        (row for row in (network.INTER_BROKER_LISTENER_NAME, network.SECURITY_INTER_BROKER_PROTOCOL) if settings.is_given(row)), None
    )
    if naming is not None and inter_broker not in reachable:
        raise SettingError(
            f"Invalid value {inter_broker} for configuration {naming.name}: it must be one of the listeners {', '.join(sorted(reachable))}"
        )


def _check_segment_age(settings: Settings) -> None:
    _at_least(segment_ms(settings), 1, log.LOG_ROLL_MS)


def _check_segment_jitter(settings: Settings) -> None:
    _at_least(segment_jitter_ms(settings), 0, log.LOG_ROLL_JITTER_MS)


def _check_retention(settings: Settings) -> None:
    if retention_ms(settings) == 0:
        raise SettingError("Invalid value 0 for configuration log.retention.ms: it must be -1 (no limit) or at least 1")


def _check_directories(settings: Settings) -> None:
    if not all(log_directories(settings)):
        raise SettingError("Invalid value for configuration log.dirs: at least one log directory is required")


def _check_compaction_lag(settings: Settings) -> None:
    lag_min, lag_max = settings[log.LOG_CLEANER_MIN_COMPACTION_LAG_MS], settings[log.LOG_CLEANER_MAX_COMPACTION_LAG_MS]
    if lag_min > lag_max:
        raise SettingError(f"log.cleaner.min.compaction.lag.ms={lag_min} is above log.cleaner.max.compaction.lag.ms={lag_max}.")


def _check_cleaner(settings: Settings) -> None:
    buffer_size, threads = settings[log.LOG_CLEANER_DEDUPE_BUFFER_SIZE], settings[log.LOG_CLEANER_THREADS]
    if threads > 0 and buffer_size // threads <= _CLEANER_BUFFER_SIZE_MIN:
        raise SettingError(
            f"log.cleaner.dedupe.buffer.size={buffer_size} is too small for log.cleaner.threads={threads}: "
            f"each needs more than {_CLEANER_BUFFER_SIZE_MIN} bytes."
        )


def _check_cordoned(settings: Settings) -> None:
    cordoned = settings[log.CORDONED_LOG_DIRS] or ()
    directories = log_directories(settings)
    if log.ALL_LOG_DIRS in cordoned:
        if len(cordoned) > 1:
            raise SettingError(
                f"Invalid value {','.join(cordoned)} for configuration cordoned.log.dirs: * cannot be combined with other entries"
            )
        return
    for directory in cordoned_log_directories(settings):
        if directory not in directories:
            raise SettingError(f"Invalid value {directory} for configuration cordoned.log.dirs: log.dirs has {', '.join(directories)}")


def _check_replica_socket(settings: Settings) -> None:
    _not_above(settings, replication.REPLICA_FETCH_WAIT_MAX_MS, replication.REPLICA_SOCKET_TIMEOUT_MS)


def _check_replica_lag(settings: Settings) -> None:
    _not_above(settings, replication.REPLICA_FETCH_WAIT_MAX_MS, replication.REPLICA_LAG_TIME_MAX_MS)


def _check_request_size(settings: Settings) -> None:
    # The default does not limit the size of a request: a larger one is received alone.
    if settings.is_given(network.QUEUED_MAX_REQUEST_BYTES) and settings[network.QUEUED_MAX_REQUEST_BYTES] > 0:
        _not_above(settings, network.SOCKET_REQUEST_MAX_BYTES, network.QUEUED_MAX_REQUEST_BYTES)


def _check_connections(settings: Settings) -> None:
    if settings[network.MAX_CONNECTIONS_PER_IP] == 0 and not settings[network.MAX_CONNECTIONS_PER_IP_OVERRIDES]:
        raise SettingError(
            "Invalid value 0 for configuration max.connections.per.ip: no client could connect; it can be 0 only together with "
            "max.connections.per.ip.overrides"
        )
    connections_per_address(settings[network.MAX_CONNECTIONS_PER_IP_OVERRIDES])


def _check_idle(settings: Settings) -> None:
    idle_ms = settings[network.CONNECTIONS_MAX_IDLE_MS]
    delay_ms = settings[network.CONNECTION_FAILED_AUTHENTICATION_DELAY_MS]
    if 0 <= idle_ms <= delay_ms:
        raise SettingError(f"connection.failed.authentication.delay.ms={delay_ms} must be below connections.max.idle.ms={idle_ms}.")


def _check_group_protocols(settings: Settings) -> None:
    if "classic" not in settings[GROUP_COORDINATOR_REBALANCE_PROTOCOLS]:
        protocols = ",".join(settings[GROUP_COORDINATOR_REBALANCE_PROTOCOLS])
        raise SettingError(f"Invalid value {protocols} for configuration group.coordinator.rebalance.protocols: classic is required")


def _check_task_offset_interval(settings: Settings) -> None:
    _not_above(settings, streams.GROUP_STREAMS_MIN_TASK_OFFSET_INTERVAL_MS, streams.GROUP_STREAMS_TASK_OFFSET_INTERVAL_MS)


def _check_warmup_replicas(settings: Settings) -> None:
    _not_above(settings, streams.GROUP_STREAMS_NUM_WARMUP_REPLICAS, streams.GROUP_STREAMS_MAX_WARMUP_REPLICAS)


def _check_assignment_tags(settings: Settings) -> None:
    name = streams.GROUP_STREAMS_RACK_AWARE_ASSIGNMENT_TAGS.name
    if has_duplicates(settings.given.get(name, "")):
        raise SettingError(f"Invalid value {settings.given[name]} for configuration {name}: it must not contain duplicate tag keys")


# Each check finds one problem, so that all problems are reported together.
def _check_remote_store(settings: Settings) -> None:
    """Validate the remote store on brokers. A controller-only node just needs to know that tiered storage is enabled."""
    if is_broker(settings) and store_address(settings) is not None:
        metadata_topic_settings(settings)


def _check_authorizer(settings: Settings) -> None:
    name = settings[AUTHORIZER_CLASS_NAME]
    if name not in ("", STANDARD_AUTHORIZER):
        raise SettingError(
            f"Invalid value {name} for configuration {AUTHORIZER_CLASS_NAME.name}: not supported in this version; "
            f"only {STANDARD_AUTHORIZER} is"
        )


def _check_description_plugin(settings: Settings) -> None:
    name = settings[GROUP_STREAMS_TOPOLOGY_DESCRIPTION_PLUGIN_CLASS]
    if name not in (None, IN_MEMORY_DESCRIPTION_PLUGIN):
        raise SettingError(
            f"Invalid value {name} for configuration {GROUP_STREAMS_TOPOLOGY_DESCRIPTION_PLUGIN_CLASS.name}: not supported in this "
            f"version; only {IN_MEMORY_DESCRIPTION_PLUGIN} is"
        )


def _check_super_users(settings: Settings) -> None:
    for one in settings[SUPER_USERS].split(";"):
        if one.strip() and ":" not in one:
            raise SettingError(
                f"Invalid value {one.strip()} for configuration {SUPER_USERS.name}: expected TYPE:NAME, such as User:{one.strip()}"
            )


_CHECKS: tuple[Callable[[Settings], None], ...] = (
    _check_node_id,
    check_quorum,
    check_listeners,
    _check_early_listeners,
    _check_advertised,
    _check_inter_broker,
    _check_segment_age,
    _check_segment_jitter,
    _check_retention,
    _check_directories,
    _check_compaction_lag,
    _check_cleaner,
    _check_cordoned,
    _check_replica_socket,
    _check_replica_lag,
    _check_request_size,
    _check_connections,
    _check_idle,
    _check_group_protocols,
    _check_task_offset_interval,
    _check_warmup_replicas,
    _check_assignment_tags,
    _check_remote_store,
    _check_authorizer,
    _check_description_plugin,
    _check_super_users,
)


def connections_per_address(text: str) -> dict[str, int]:
    """Parse `max.connections.per.ip.overrides` into a limit per address.

    Raises:
        SettingError: an entry is not of the form address:count.
    """
    limits = {}
    for entry in filter(None, (part.strip() for part in text.split(","))):
        address, separator, count = entry.rpartition(":")
        if not separator or not address.strip() or not count.strip().isdecimal():
            raise SettingError(
                f"Invalid value {text} for configuration max.connections.per.ip.overrides: {entry!r} is not of the form address:count"
            )
        limits[address.strip().strip("[]")] = int(count)
    return limits


def _at_least(value: int, minimum: int, setting: Setting[int | None]) -> None:
    if value < minimum:
        raise SettingError(f"Invalid value {value} for configuration {setting.name}: Value must be at least {minimum}")


def _not_above(settings: Settings, lower: Setting[int], upper: Setting[int]) -> None:
    if settings[lower] > settings[upper]:
        raise SettingError(f"{lower.name}={settings[lower]} must be at most {upper.name}={settings[upper]}.")
