"""Keeps the passwords of a standby's link out of its metadata, and so out of its backups.

Suppose `west` follows `east` with the context of east's `admin`. There are three stored forms:

- If both clusters have the same cluster secret, the link only refers to it. Each node then connects with its own credentials and CAs, so
  the link follows a rotation.
- Otherwise, its passwords and keys are encrypted with a key that is derived from `delegation.token.secret.key`. `odradek up --secure` keeps
  that setting in the security folder, and all nodes have the same.
- A cluster without that setting generates a key (`link_keys.py`). It warns that its data directories have that key.

Without the `cryptography` package, a node rejects a new link with a password. A link that is already stored in clear text keeps
working, and the status warns until it is encrypted (`standby/link_warnings.py`).
"""

from __future__ import annotations

import base64
import hmac
import json
from collections.abc import Iterable, Mapping
from contextlib import suppress
from importlib.util import find_spec
from typing import TYPE_CHECKING, Final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import RequestRefused, SettingError
from odradek.broker.authentication.accepted_secrets import AcceptedSecrets
from odradek.broker.authentication.key_stores import trust_store
from odradek.broker.authentication.node_login import node_credentials
from odradek.broker.authentication.own_clients import controller_client_settings
from odradek.broker.standby.link_keys import FILE_NAME, LinkKeys, id_of
from odradek.config.broker.own_settings import CLUSTER_SECRET_FOLDER
from odradek.config.broker.security_settings import DELEGATION_TOKEN_SECRET_KEY
from odradek.config.broker.standby_link import ENCRYPTED, KEY_ID, LISTENER, SECRET_SETTINGS, SHARED_SECRET, StandbyLink
from odradek.config.settings import Settings
from odradek.protocol.standby import Json
from odradek.security.cluster_secret import ADMIN_USER, ClusterSecret
from odradek.security.pem import certificates_in

if TYPE_CHECKING:
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV

_KEY_PURPOSE: Final = b"odradek standby link"
_HOSTNAME_CHECK: Final = "ssl.endpoint.identification.algorithm"


def can_encrypt() -> bool:
    return find_spec("cryptography") is not None


def protected(link: StandbyLink, node: Settings, keys: LinkKeys) -> StandbyLink:
    """The form in which a node with these static settings stores a link. The result is the same each time.

    Raises:
        SettingError: the link is invalid, or is encrypted with a key that this node lacks.
    """
    if link.uses_shared_secret:
        return link
    generated_key = keys.find(link.settings[KEY_ID]) if KEY_ID in link.settings else None
    link = opened(link, node, keys)
    if any(_is_of_secret(link, secret) for secret in _accepted_secrets(node)):
        kept = {name: text for name, text in link.settings.items() if name == _HOSTNAME_CHECK}
        return StandbyLink(link.servers, {**kept, "security.protocol": "SASL_SSL", "sasl.mechanism": "PLAIN", SHARED_SECRET: "true"})
    secrets = {name: text for name, text in link.settings.items() if name in SECRET_SETTINGS}
    if not secrets or not can_encrypt():
        return link
    public = {name: text for name, text in link.settings.items() if name not in secrets}
    key = node[DELEGATION_TOKEN_SECRET_KEY]
    if not key:
        key = generated_key or keys.latest()
        public[KEY_ID] = id_of(key)
    # The other settings are authenticated too, so that the passwords cannot be moved to a link without TLS.
    encrypted = _cipher(key).encrypt(_encoded(secrets), [_encoded(public)])
    return StandbyLink(link.servers, {**public, ENCRYPTED: base64.b64encode(encrypted).decode()})


def protected_new_link(link: StandbyLink, node: Settings, keys: LinkKeys) -> StandbyLink:
    """Like `protected`, for a link that an operator supplies. Raises SettingError if its credentials would stay in clear text."""
    stored = protected(link, node, keys)
    if stored.has_clear_credentials:
        raise SettingError(
            "the credentials for the other cluster would be stored in clear text, because this node lacks the cryptography package. "
            "Install odradek[security] on every node, and restart it"
        )
    return stored


def replacement(stored: StandbyLink | None, configured: StandbyLink, node: Settings, keys: LinkKeys) -> StandbyLink:
    """Like `protected`, for the link in a node's settings. The context of `--standby-of` may still have a retired password of `admin`."""
    credentials = _plain_credentials(configured)
    if stored is not None and stored.uses_shared_secret and credentials is not None and credentials[0] == ADMIN_USER:
        return stored._replace(servers=configured.servers)
    return protected(configured, node, keys)


def opened(link: StandbyLink, node: Settings, keys: LinkKeys) -> StandbyLink:
    """A stored link with its credentials. Raises SettingError if this node does not have them."""
    if link.uses_shared_secret:
        if not node[CLUSTER_SECRET_FOLDER]:
            raise SettingError(
                "this cluster shared its primary's cluster secret, but this node does not run `up --secure`. "
                "Restore its .security folder, or run `odradek standby rejoin` with other credentials"
            )
        kept = {name: text for name, text in link.settings.items() if name == _HOSTNAME_CHECK}
        return StandbyLink(link.servers, {**controller_client_settings(node), **kept})
    if ENCRYPTED not in link.settings:
        return link
    public = {name: text for name, text in link.settings.items() if name != ENCRYPTED}
    key_id = public.get(KEY_ID)
    candidates = [node[DELEGATION_TOKEN_SECRET_KEY], *(secret.token_secret for secret in _accepted_secrets(node))]
    if key_id is not None:
        candidates = [keys.find(key_id)]
    if not can_encrypt():
        raise SettingError("the stored credentials for the other cluster cannot be decrypted until you install odradek[security]")
    from cryptography.exceptions import InvalidTag

    for key in filter(None, candidates):
        with suppress(InvalidTag, ValueError):
            secrets = json.loads(_cipher(key).decrypt(base64.b64decode(link.settings[ENCRYPTED]), [_encoded(public)]))
            public.pop(KEY_ID, None)
            return StandbyLink(link.servers, {**public, **secrets})
    if key_id is not None:
        raise SettingError(
            f"the stored credentials for the other cluster cannot be decrypted, because this node's {FILE_NAME} lacks their key. "
            "It gets the key from any running node that has it. If none has, run `odradek standby rejoin`"
        )
    raise SettingError(
        f"the stored credentials for the other cluster cannot be decrypted with this node's {DELEGATION_TOKEN_SECRET_KEY.name}. "
        "Give all nodes the same key, and run `odradek standby rejoin` if it has changed"
    )


def require_current_secret(accepted_ids: Iterable[str], fork: Json) -> None:
    """Raises RequestRefused if the primary that has answered FORK has retired one of the secrets that a standby accepts."""
    if retired := [secret_id for secret_id in accepted_ids if secret_id in fork["retired_secrets"]]:
        raise RequestRefused(
            ErrorCode.POLICY_VIOLATION,
            f"The primary has retired secret {retired[0]}, whose passwords this cluster still accepts. On each machine, run "
            "`odradek cluster secret add` with the primary's cluster.secret, then `use --force` and `retire --force`, and restart it.",
        )


def accepted_ids(node: Settings) -> list[str]:
    return [secret.id for secret in _accepted_secrets(node)]


def _accepted_secrets(node: Settings) -> list[ClusterSecret]:
    return list(AcceptedSecrets(node[CLUSTER_SECRET_FOLDER]).by_id.values())


def _is_of_secret(link: StandbyLink, secret: ClusterSecret) -> bool:
    """Whether the link has a password and the CA of this secret. An operator can give two separate clusters the same password."""
    credentials = _plain_credentials(link)
    if credentials is None or credentials not in secret.password_by_user.items():
        return False
    trusted = trust_store(link.node_settings(), LISTENER)
    return trusted is not None and secret.certificate in certificates_in(trusted.certificates)


def _plain_credentials(link: StandbyLink) -> tuple[str, str] | None:
    if link.mechanism != "PLAIN" or link.settings.get("security.protocol", "").upper() != "SASL_SSL":
        return None
    return node_credentials(link.node_settings(), LISTENER, "PLAIN")


def _cipher(key: str) -> AESSIV:
    """AES-SIV needs no nonce, so an unchanged link is not stored again."""
    from cryptography.hazmat.primitives.ciphers.aead import AESSIV

    return AESSIV(hmac.digest(key.encode(), _KEY_PURPOSE, "sha512"))


def _encoded(settings: Mapping[str, str]) -> bytes:
    return json.dumps(settings, sort_keys=True).encode()
