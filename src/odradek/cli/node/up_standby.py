"""`odradek up --standby-of CONTEXT`: the settings with which the nodes follow a primary, and the checks of that option.

The option creates a standby in an empty directory, and can then stay on the command line. A standby also starts while its primary is down.
After a promotion, the option has no effect.
"""

from __future__ import annotations

import argparse
import asyncio
import logging
from collections.abc import Mapping, Sequence
from pathlib import Path

from odradek.base.errors import CorruptRecords
from odradek.base.identifiers import REMOTE_LOG_METADATA_TOPIC
from odradek.base.path_checks import path_exists
from odradek.broker.quorum.stopped_node import read_stored_metadata
from odradek.cli.common.chosen_cluster import failure_of
from odradek.cli.node.security_folder import import_secret, security_folder_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.standby.primary import link_of, primary_status
from odradek.client.errors import ClientError
from odradek.config.broker.listeners import broker_listeners, requires_authentication
from odradek.config.broker.own_settings import STANDBY_CLIENT_PROPERTIES, STANDBY_OF
from odradek.config.broker.standby_link import configured_link
from odradek.config.properties import format_properties
from odradek.config.settings import Settings
from odradek.metadata.image import EMPTY_IMAGE, MetadataImage
from odradek.metadata.standby_state import NO_STATE, PROMOTING, STANDBY, standby_state
from odradek.storage.directories.meta_properties import META_PROPERTIES
from odradek.storage.files.filesystem import RealFileSystem

log = logging.getLogger("odradek.cli")


def standby_properties(options: argparse.Namespace, given: Mapping[str, str], directories: Sequence[Path]) -> dict[str, str]:
    """The settings that the option adds. `directories` starts with the data folder. Raises CommandFailed if the option cannot apply."""
    context = options.standby_of
    if STANDBY_OF.name in given or STANDBY_CLIENT_PROPERTIES.name in given:
        raise CommandFailed(f"--standby-of conflicts with {STANDBY_OF.name} and its client properties", code=ExitCode.WRONG_USAGE)
    image = _stored_image(directories)
    state = standby_state(image)
    if state.role not in (STANDBY, PROMOTING) and state.generation:
        log.warning(
            "--standby-of has no effect, because this cluster was promoted",
            extra={"help": "remove the option, or make the cluster a standby again with `odradek standby rejoin`"},
        )
        return {}
    link = link_of(context)
    if state.role not in (STANDBY, PROMOTING):
        if state is not NO_STATE or image.topics.by_name.keys() - {REMOTE_LOG_METADATA_TOPIC}:
            raise CommandFailed(
                f"{directories[0]} has a cluster that is not a standby",
                help_line=f"choose an empty directory. If this is the old primary, start it without --standby-of, "
                f"and run `odradek standby rejoin {context}` for it",
            )
        try:
            asyncio.run(primary_status(context, link))
        except ClientError as error:
            raise CommandFailed(f"cannot follow the cluster of context {context}", why=failure_of(error).what) from error
    if options.secret is not None and options.join is None:
        import_secret(security_folder_of(directories[0]), options.secret)
    return {STANDBY_OF.name: link.servers, STANDBY_CLIENT_PROPERTIES.name: format_properties(link.settings)}


def check_standby_security(settings: Settings) -> None:
    """Raises CommandFailed if anyone could read a secured primary's data on its standby."""
    link = configured_link(settings)
    if link is None or not link.settings.get("security.protocol", "").upper().startswith("SASL"):
        return
    if not all(requires_authentication(settings, listener) for listener in broker_listeners(settings)):
        raise CommandFailed(
            "the primary requires authentication, but this standby would serve its data to anyone",
            help_line="add --secure, or --secret with the primary's cluster.secret",
            code=ExitCode.WRONG_USAGE,
        )


def _stored_image(directories: Sequence[Path]) -> MetadataImage:
    """The latest metadata of the nodes on this machine."""
    images = [EMPTY_IMAGE]
    for directory in directories:
        try:
            if path_exists(directory / META_PROPERTIES):
                images.append(read_stored_metadata(RealFileSystem(), str(directory)).image)
        except (OSError, CorruptRecords) as error:
            # The node reports or repairs the damage, and its controller never converts a cluster that has topics.
            log.info("cannot read the stored metadata", extra={"directory": str(directory), "reason": str(error)})
    return max(images, key=lambda image: (image.epoch, image.offset))
