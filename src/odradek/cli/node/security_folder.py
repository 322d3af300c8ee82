"""`DIR.security`, the folder next to the data directory in which `odradek up --secure` keeps certificates and credentials.

The files are generated once and reused. A copy of the folder lets another machine join the cluster: it has the shared secrets, and each
node issues its own certificate from the shared certificate authority (CA). A certificate that is about to expire is reissued.
"""

from __future__ import annotations

import datetime
import json
import os
import secrets
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from odradek.base.errors import Misuse
from odradek.base.install_hint import install_command
from odradek.base.quick_dataclass import dataclass
from odradek.cli.problems import CommandFailed
from odradek.config.properties import format_properties
from odradek.config.properties_file import parse_properties_file

USER: Final = "admin"
PASSWORD_BYTES: Final = 24
_NODE_PASSWORD: Final = "password"
_TOKEN_SECRET: Final = "delegation.token.secret.key"


@dataclass(frozen=True, slots=True)
class NodeSecrets:
    """The secrets that all nodes share: the passwords of `USER` and of the nodes, and the key for delegation tokens."""

    user_password: str
    node_password: str
    token_secret: str


@dataclass(frozen=True, slots=True)
class SecurityFolder:
    """The paths of the files in a security folder."""

    directory: Path

    @property
    def properties(self) -> Path:
        """The client configuration. It embeds the CA certificate, so it can be copied alone."""
        return self.directory / "client.properties"

    @property
    def certificate(self) -> Path:
        """The CA certificate, which clients and nodes trust."""
        return self.directory / "certificate.pem"

    @property
    def authority(self) -> Path:
        """The CA certificate and its private key. Anyone with this file can impersonate a node."""
        return self.directory / "authority.pem"

    @property
    def node(self) -> Path:
        """The key and the certificate of the node on this machine."""
        return self.directory / "node.pem"

    @property
    def secrets(self) -> Path:
        """The nodes' password and the key for delegation tokens."""
        return self.directory / "nodes.properties"

    @property
    def users(self) -> Path:
        """If this users file exists, the services use it instead of Kafka's users and ACLs. Releases before 0.3.0 created it."""
        return self.directory / "users.json"


def security_folder_of(data: Path) -> SecurityFolder:
    """Return the folder of a data directory. A path with a symbolic link or `..` also finds a folder next to the real directory."""
    given, real = (path.parent / f"{path.name}.security" for path in (data, Path(os.path.realpath(data))))
    return SecurityFolder(real if not os.path.exists(given) and os.path.exists(real) else given)


def complete_folder(folder: SecurityFolder, hosts: Sequence[str]) -> NodeSecrets:
    """Generate the missing files in `folder`. `hosts` are the node's host names.

    Raises:
        CommandFailed: a file cannot be written or parsed, or the certificate library is missing.
    """
    try:
        folder.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        _renew_certificates(folder, hosts)
        user_password = read_user_password(folder)
        node_password, token_secret = _node_secrets(folder)
    except OSError as error:
        raise CommandFailed(f"{folder.directory} cannot be written: {(error.strerror or str(error)).lower()}") from error
    except (Misuse, ValueError, KeyError) as error:
        raise CommandFailed(
            f"{folder.directory} cannot be used: {error}",
            help_line="restore its files from another node, or move it away to generate new credentials for nodes and clients",
        ) from error
    return NodeSecrets(user_password, node_password, token_secret)


def _renew_certificates(folder: SecurityFolder, hosts: Sequence[str]) -> None:
    try:
        from odradek.security.self_signed import is_good, issued, new_authority
    except ImportError as error:
        raise CommandFailed(
            "--secure creates a certificate, which needs a library that is not installed", help_line=install_command("security")
        ) from error
    now = datetime.datetime.now(datetime.UTC)
    is_renewed = not folder.authority.exists() or not is_good(folder.authority.read_bytes(), (), now)
    if is_renewed:
        key, certificate = new_authority(now)
        _write_secret(folder.authority, key + certificate)
        folder.certificate.write_text(certificate, encoding="ascii")
        # The client configuration embeds the CA certificate.
        _write_client_properties(
            folder, read_user_password(folder) if folder.properties.exists() else secrets.token_urlsafe(PASSWORD_BYTES)
        )
    if is_renewed or not folder.node.exists() or not is_good(folder.node.read_bytes(), hosts, now):
        _write_secret(folder.node, "".join(issued(folder.authority.read_bytes(), hosts, now)))


def read_user_password(folder: SecurityFolder) -> str:
    """The password of `USER`."""
    # Imported late, because an unsecured node uses this module only to check whether the folder exists.
    from odradek.security.jaas import parse_login_module

    text = _properties(folder.properties).get("sasl.jaas.config", "")
    return parse_login_module(text).options["password"]


def _write_client_properties(folder: SecurityFolder, password: str) -> None:
    module = "org.apache.kafka.common.security.plain.PlainLoginModule"
    settings = {
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.certificates": folder.certificate.read_text(encoding="ascii").replace("\n", "\\n"),
        "sasl.mechanism": "PLAIN",
        "sasl.jaas.config": f'{module} required username="{USER}" password="{password}";',
    }
    # Unlike Java's writer, this does not escape `=`, because users copy the password from the file.
    _write_secret(folder.properties, "".join(f"{name}={value}\n" for name, value in settings.items()))


def _node_secrets(folder: SecurityFolder) -> tuple[str, str]:
    if not folder.secrets.exists():
        made = {name: secrets.token_urlsafe(PASSWORD_BYTES) for name in (_NODE_PASSWORD, _TOKEN_SECRET)}
        _write_secret(folder.secrets, format_properties(made))
    found = _properties(folder.secrets)
    return found[_NODE_PASSWORD], found[_TOKEN_SECRET]


def read_node_password(folder: SecurityFolder) -> str:
    return _properties(folder.secrets)[_NODE_PASSWORD]


def change_user_password(folder: SecurityFolder, password: str) -> None:
    """Change the password of `USER` in every file. Raises CommandFailed."""
    if not password.isascii() or not password.isprintable() or any(one in password for one in ('"', "\\", "${")):
        raise CommandFailed("this password goes into a JAAS entry, so it must be printable ASCII without double quotes, backslashes or ${")
    try:
        if folder.users.exists():
            _change_in_users_file(folder.users, password)
        _write_client_properties(folder, password)
    except (OSError, ValueError) as error:
        raise CommandFailed(f"the password in {folder.directory} cannot be changed: {error}") from error


def _change_in_users_file(path: Path, password: str) -> None:
    from odradek.web.login import UserFile, password_hash

    UserFile.parse(content := path.read_bytes(), path, has_resources=True)
    data = json.loads(content)
    for user in data.get("users") or ():
        if user["username"] == USER:
            user["salt"] = secrets.token_urlsafe(PASSWORD_BYTES)
            user["password_hash"] = password_hash(password, user["salt"], user["algorithm"])
    _write_secret(path, json.dumps(data, indent=2) + "\n")


def _properties(path: Path) -> dict[str, str]:
    return dict(parse_properties_file(str(path), path.read_bytes()).properties)


def _write_secret(path: Path, text: str) -> None:
    """Write a file that only its owner can read, from the time it is created."""
    with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "w", encoding="utf-8") as file:
        file.write(text)
