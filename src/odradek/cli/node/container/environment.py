"""Builds a node's configuration from a container's environment and mounted files."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Final

from odradek.base.errors import SettingError
from odradek.base.path_checks import path_exists
from odradek.cli.node.container import apache, bitnami
from odradek.cli.node.container.jvm_options import apply_jaas_file, take_jaas_file
from odradek.cli.node.container.variables import (
    NEVER_IGNORED,
    ContainerNode,
    Variables,
    concerns_security,
    listener_protocols,
    with_listener_prefixes,
)
from odradek.cli.node.properties import read_properties_file
from odradek.config.broker.listener_overrides import parse_listener_override
from odradek.config.broker.own_settings import OWN_SETTINGS
from odradek.config.broker.security_support import is_security_name
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.broker.unknown_names import was_dropped
from odradek.storage.directories.meta_properties import META_PROPERTIES

DATA_DIRECTORY: Final = "var/lib/kafka/data"
# Where the images keep data if `log.dirs` is not set. The last two are those of apache/kafka.
_DATA_DIRECTORIES: Final = (DATA_DIRECTORY, bitnami.DATA_DIRECTORY, "tmp/kafka-logs", "tmp/kraft-combined-logs")
_COMMAND_VARIABLES: Final = ("KAFKA_NODE_ID_COMMAND", "KAFKA_BROKER_ID_COMMAND", "KAFKA_CONTROLLER_QUORUM_VOTERS_COMMAND")
# The node validates the names under these prefixes itself.
_OPEN_PREFIXES: Final = ("rsm.config.", "rlmm.config.", "config.providers.", "odradek.")
_BITNAMI_CONFIG: Final = f"/{bitnami.CONFIG_DIRECTORY}"
_YES: Final = ("1", "yes", "true")


def read_environment(environment: Mapping[str, str], root: Path, file: Path | None, overrides: Mapping[str, str]) -> ContainerNode:
    """Read the node's configuration. `root` is the root of the container's file system, and `file` replaces a mounted server.properties.

    Raises:
        SettingError: a variable is invalid, or it concerns security and would have no effect.
        CommandFailed: the properties file cannot be read.
    """
    variables = Variables(environment)
    is_bitnami = bitnami.is_used(environment, root)
    node = ContainerNode()
    if variables.take_secret("KAFKA_MOUNTED_CONF_DIR") not in (None, _BITNAMI_CONFIG, f"{_BITNAMI_CONFIG}/"):
        raise SettingError(f"KAFKA_MOUNTED_CONF_DIR is not supported; remove it, and mount that directory at {_BITNAMI_CONFIG}")
    mounted = bitnami.mounted_file(root) or root / apache.MOUNTED_FILE
    if file is not None or path_exists(mounted):
        node.file = read_properties_file(file or mounted)
    for name in _COMMAND_VARIABLES:
        if variables.take(name):
            raise SettingError(f"{name} is not supported, because Odradek runs no shell commands; set {name.removesuffix('_COMMAND')}")
    # These select KRaft in older images.
    variables.take_first("KAFKA_ENABLE_KRAFT", "KAFKA_KRAFT_MODE")
    node.initial_controllers = variables.take_secret("KAFKA_INITIAL_CONTROLLERS")
    node.may_format = (variables.take_secret("KAFKA_SKIP_KRAFT_STORAGE_INIT") or "").lower() not in _YES
    jaas_file = take_jaas_file(variables, node)
    node.ignored += variables.take_jvm_only()
    if is_bitnami:
        jaas_file = jaas_file or bitnami.jaas_file(root)
        bitnami.configure(node, variables, root, has_jaas_file=jaas_file is not None)
    else:
        apache.configure(node, variables, root)
    properties = node.properties = with_listener_prefixes({**node.properties, **overrides})
    if jaas_file is not None:
        apply_jaas_file(properties, jaas_file)
    _check_security(properties, variables.take("ALLOW_PLAINTEXT_LISTENER"))
    if not properties.get("log.dirs") and not properties.get("log.dir"):
        properties["log.dirs"] = str(_data_directory(root, root / (bitnami.DATA_DIRECTORY if is_bitnami else DATA_DIRECTORY)))
    elif not properties.get("log.dirs"):
        _check_ignored_directories(root, properties["log.dir"], "log.dir", "log.dirs")
    elif node.image_ignores_log_dirs and "log.dirs" not in overrides:
        _check_ignored_directories(root, properties["log.dirs"], f"log.dirs in {node.file.name}", "KAFKA_CFG_LOG_DIRS")
    _check_hidden_volume(root, properties.get("log.dirs") or properties["log.dir"])
    return node


def _check_security(properties: Mapping[str, str], allow_plaintext: str | None) -> None:
    """Reject what the node would only warn about: unknown settings that look as if they restrict access."""
    protocols = listener_protocols(properties).values()
    if allow_plaintext and allow_plaintext.lower() not in _YES and "PLAINTEXT" in protocols:
        raise SettingError(f"ALLOW_PLAINTEXT_LISTENER is {allow_plaintext}, but a listener uses PLAINTEXT")
    for name, value in properties.items():
        is_known = name in BROKER_SETTINGS or name in OWN_SETTINGS or parse_listener_override(name) is not None
        if is_known or is_security_name(name) or was_dropped(name) or name.startswith(_OPEN_PREFIXES) or not concerns_security(name):
            continue
        # This is a client setting. Apache Kafka's own examples set it to the protocol of their listeners.
        if name == "security.protocol" and value.strip().upper() in protocols:
            continue
        raise SettingError(f"Invalid configuration {name}: it is not a broker setting, and {NEVER_IGNORED}; remove its variable")


def _data_directory(root: Path, default: Path) -> Path:
    """Find the volume that the previous image used, so that the node neither starts empty nor writes outside its volume."""
    candidates = [root / one for one in _DATA_DIRECTORIES]
    formatted = [path for path in candidates if path_exists(path / META_PROPERTIES)]
    if len(formatted) > 1:
        raise SettingError(f"{' and '.join(map(str, formatted))} both hold data; choose with the variable for log.dirs")
    # The image declares a volume at DATA_DIRECTORY, so a mount there does not show the operator's choice and comes last.
    mounted = [path for path in (*candidates[1:], candidates[0]) if _is_on_volume(root, path)]
    return next(iter(formatted + mounted), default)


def _check_ignored_directories(root: Path, value: str, setting: str, instead: str) -> None:
    """A setting that Confluent's or Bitnami's image ignores must not lead a new node away from that image's data or volume."""
    directories = [Path(one.strip()) for one in value.split(",")]
    if any(path_exists(one / META_PROPERTIES) for one in directories):
        return
    has_volume = any(path.is_mount() for one in directories for path in (one, *one.parents) if path != path.parent)
    for default in (root / DATA_DIRECTORY, root / bitnami.DATA_DIRECTORY):
        if path_exists(default / META_PROPERTIES) or (not has_volume and _is_on_volume(root, default)):
            raise SettingError(f"{setting} is set, but some images ignore it and store data in {default}; set {instead} instead")


def _check_hidden_volume(root: Path, log_directories: str) -> None:
    """The image's anonymous volume covers part of a volume that is mounted above it. A later container would get an empty one."""
    image_volume = root / DATA_DIRECTORY
    if not (image_volume.is_mount() and image_volume.parent.is_mount()):
        return
    for name in log_directories.split(","):
        directory = Path(name.strip())
        if directory.is_relative_to(image_volume) and not path_exists(directory / META_PROPERTIES):
            raise SettingError(
                f"the volume at {image_volume.parent} would not receive the data, because {image_volume} is a separate volume, "
                f"which the image declares; mount it at {image_volume} instead"
            )


def _is_on_volume(root: Path, path: Path) -> bool:
    """Bitnami's volume is usually mounted above the data directory, at /bitnami/kafka or /bitnami."""
    mount_points = [path, path.parent, path.parent.parent] if path == root / bitnami.DATA_DIRECTORY else [path]
    return any(one.is_mount() for one in mount_points)
