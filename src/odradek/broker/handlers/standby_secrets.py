"""A broker's part in rotating the cluster secret together with a standby (`broker/standby/link_keeper.py`).

For example, a primary has retired a secret by force, and an operator gives its standby the new password with `odradek standby rejoin`.
That standby would serve new records to the holder of the retired password, so the broker rejects the command.
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused, SettingError
from odradek.broker.node import Node
from odradek.broker.standby import link_protection
from odradek.config.broker.own_settings import CLUSTER_SECRET_FOLDER
from odradek.config.broker.security_settings import DELEGATION_TOKEN_SECRET_KEY
from odradek.config.broker.standby_link import ENCRYPTED, StandbyLink
from odradek.metadata import standby_state as stored
from odradek.metadata.standby_secrets import standby_reports
from odradek.protocol.standby import Json
from odradek.security.backup_keys import backup_key
from odradek.security.cluster_secret import RETIRED_FILE


async def describe(node: Node, query: Json) -> Json:
    """The answer to SECRETS. It has only the ids of secrets. If the query has a `link`, it also says whether this node can use that."""
    retired = await retired_ids(node)
    image, watch = node.image, node.credentials
    link_text = stored.standby_values(image).get(stored.LINK) or stored.watched_link(image)
    link = None if link_text is None or stored.is_restored_standby(image) else StandbyLink.from_text(link_text)
    role = stored.standby_state(image).role
    return {
        "uses": None if watch is None else watch.used_id,
        "accepts": [] if watch is None else watch.accepted_ids,
        "retired": retired,
        "standbys": standby_reports(image) if role == stored.PRIMARY else {},
        "primary_servers": link.servers if link is not None and link.uses_shared_secret and role == stored.STANDBY else "",
        "has_outdated_link": link is not None and ENCRYPTED in link.settings and _stored_form(node, link) not in (link, None),
        "opens_link": "link" in query and _can_open(node, StandbyLink.from_text(query["link"])),
    }


async def retired_ids(node: Node) -> list[str]:
    """The secrets that this node's machine has retired. Raises RequestRefused if it cannot read them."""
    folder = node.configuration.static[CLUSTER_SECRET_FOLDER]
    if not folder:
        return []
    try:
        content = await asyncio.get_running_loop().run_in_executor(node.pool, Path(folder, RETIRED_FILE).read_bytes)
    except FileNotFoundError:
        return []
    except OSError as error:
        raise RequestRefused(ErrorCode.KAFKA_STORAGE_ERROR, f"The security folder could not be read: {error}") from error
    return content.decode().split()


def require_current_secret(node: Node, fork: Json) -> None:
    """Raises RequestRefused if this node accepts a secret that the primary has retired."""
    link_protection.require_current_secret([] if node.credentials is None else node.credentials.accepted_ids, fork)


def backup_keys(node: Node) -> list[str]:
    """The keys with which a backup protects the connectors' passwords, in hex. The first is the current one."""
    secrets = [] if node.credentials is None else node.credentials.node_passwords
    token_key = node.configuration.static[DELEGATION_TOKEN_SECRET_KEY]
    if not secrets and token_key:
        secrets = [token_key]
    return [backup_key(secret).hex() for secret in secrets]


def exchange_link_key(node: Node, query: Json) -> Json:
    """The answer to LINK_KEY. Raises RequestRefused if the key file is unusable."""
    keys = node.open_standby().parts.link_keys
    try:
        if "key" in query:
            keys.add(query["key"])
        return {"key": keys.find(query["id"])}
    except SettingError as error:
        raise RequestRefused(ErrorCode.KAFKA_STORAGE_ERROR, f"{error}.") from error


def stored_settings(node: Node, link: StandbyLink) -> dict[str, str]:
    """The settings of a link, without its passwords. Raises RequestRefused."""
    try:
        protected = link_protection.protected_new_link(link, node.configuration.static, node.open_standby().parts.link_keys)
        protected.check()
        return dict(protected.settings)
    except SettingError as error:
        raise RequestRefused(ErrorCode.INVALID_CONFIG, f"{error}.") from error


def _stored_form(node: Node, link: StandbyLink) -> StandbyLink | None:
    return (
        link_protection.protected(link, node.configuration.static, node.open_standby().parts.link_keys) if _can_open(node, link) else None
    )


def _can_open(node: Node, link: StandbyLink) -> bool:
    try:
        link_protection.opened(link, node.configuration.static, node.open_standby().parts.link_keys)
    except SettingError:
        return False
    return True
