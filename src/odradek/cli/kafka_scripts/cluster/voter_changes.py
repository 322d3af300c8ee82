"""`kafka-metadata-quorum add-controller` and `remove-controller`: change the KRaft voters (KIP-853).

`add-controller` reads the new controller's server.properties and metadata directory, so it must run on that controller's host.
"""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import Uuid, uuid_from_text, uuid_to_text
from odradek.cli.kafka_scripts.common.cluster_access import COMMAND_CONFIG, ClusterAccess, on_cluster, properties_in
from odradek.cli.kafka_scripts.common.kafka_wording import exception
from odradek.cli.kafka_scripts.common.script_options import OptionMistake, Options
from odradek.cli.kafka_scripts.script import FAILED

ADD_CONTROLLER: Final = "add-controller"
REMOVE_CONTROLLER: Final = "remove-controller"
_NO_CONTROLLER: Final = "Is this a valid controller configuration file?"


def add_controller(options: Options) -> int:
    """Add the controller that `--command-config` describes as a voter. Raises OptionMistake or ClientError."""
    from odradek.broker.quorum.machine_name import registered_endpoints
    from odradek.client.admin.core.voter_calls import AddVoter, NewVoter
    from odradek.client.connection.core.address import Address
    from odradek.config.broker.listeners import controller_listeners
    from odradek.config.broker.precedence import metadata_log_directory
    from odradek.config.broker.settings_file import load_broker_settings
    from odradek.storage.directories.meta_properties import META_PROPERTIES, read_meta_properties
    from odradek.storage.files.filesystem import RealFileSystem

    if not options.has(COMMAND_CONFIG):
        raise OptionMistake("You must supply the configuration file of the controller you are adding when using add-controller.")
    given = properties_in(options.value(COMMAND_CONFIG))
    node_id = _node_id_in(given)
    try:
        settings = load_broker_settings(given)
        directory = metadata_log_directory(settings)
        meta = read_meta_properties(RealFileSystem(), directory)
        (endpoint, *_) = registered_endpoints(settings, controller_listeners(settings), {})
    except (OdradekError, OSError) as error:
        raise OptionMistake(f"{options.value(COMMAND_CONFIG)} does not describe a controller", str(error)) from error
    if meta is None or meta.directory_id is None:
        raise OptionMistake(f"Unable to read {META_PROPERTIES} from {directory}", "format it first: kafka-storage format")
    voter = NewVoter(meta.directory_id, endpoint.name, Address(endpoint.host, endpoint.port))

    async def change(cluster: ClusterAccess) -> None:
        (await cluster.ask(AddVoter(voter), [node_id])).single()

    told = f"controller {node_id} with directory id {uuid_to_text(meta.directory_id)} and endpoints: {endpoint}"
    return _changed(options, change, f"DRY RUN of adding {told}", f"Added {told}")


def _node_id_in(given: Mapping[str, str]) -> int:
    node_id = given.get("node.id")
    if node_id is None:
        raise OptionMistake(f"node.id not found in configuration file. {_NO_CONTROLLER}")
    if not (node_id.isascii() and node_id.isdecimal()):
        raise OptionMistake(f"The node.id {node_id} in the configuration file is not a number. {_NO_CONTROLLER}")
    if "controller" not in [role.strip() for role in given.get("process.roles", "").split(",")]:
        raise OptionMistake(f"process.roles did not contain 'controller' in configuration file. {_NO_CONTROLLER}")
    return int(node_id)


def remove_controller(options: Options) -> int:
    """Remove a controller from the voters. Raises OptionMistake or ClientError."""
    from odradek.client.admin.core.broker_calls import UnregisterController
    from odradek.client.admin.core.voter_calls import RemoveVoter

    for name, short in (("controller-id", "i"), ("controller-directory-id", "d")):
        if not options.has(name):
            raise OptionMistake(f"argument --{name}/-{short} is required")
    node_id, text = options.number("controller-id") or 0, options.value("controller-directory-id") or ""
    if node_id < 0:
        raise OptionMistake(f"Invalid negative --controller-id: {node_id}")
    try:
        directory_id: Uuid = uuid_from_text(text)
    except ValueError as error:
        raise OptionMistake(f"Failed to parse --controller-directory-id: {error}") from error

    async def change(cluster: ClusterAccess) -> None:
        (await cluster.ask(RemoveVoter(directory_id), [node_id])).single()

    async def unregister(cluster: ClusterAccess) -> None:
        (await cluster.ask(UnregisterController(), [node_id])).single()

    controller = f"KRaft controller {node_id}"
    voter = f"{controller} with directory id {text}"
    exit_code = _changed(options, change, f"DRY RUN of removing {voter}", f"Removed {voter}")
    if not options.has("unregister"):
        return exit_code
    if exit_code == 0:
        exit_code = _changed(options, unregister, f"DRY RUN of unregistering {controller}", f"Unregistered {controller}")
    if exit_code != 0:
        print(f"To unregister the controller from the cluster, run `kafka-cluster unregister-controller --id {node_id}`.", file=sys.stderr)
    return exit_code


def _changed(options: Options, change: Callable[[ClusterAccess], Awaitable[None]], planned: str, done: str) -> int:
    async def work(cluster: ClusterAccess) -> int:
        if options.has("dry-run"):
            print(planned)
            return 0
        try:
            await change(cluster)
        except OdradekError as error:
            print(exception(error), file=sys.stderr)
            return FAILED
        print(done)
        return 0

    return on_cluster(options, work, has_other_settings=True)
