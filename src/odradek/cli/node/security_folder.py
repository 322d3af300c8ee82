"""`DIR.security`, the folder next to the data directory in which `odradek up --secure` keeps certificates and credentials.

The files are generated once and reused. `cluster.secret`, or a copy of the whole folder, lets another machine join the cluster: it has the
shared secrets, and each node issues its own certificate from the shared certificate authority (CA). A node's certificate that is about to
expire is reissued. The CA is replaced only by `odradek cluster secret`, because other machines and clients trust it.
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
from odradek.base.path_checks import path_exists
from odradek.base.quick_dataclass import dataclass
from odradek.cli.problems import CommandFailed
from odradek.config.properties import format_properties
from odradek.config.properties_file import parse_properties_file
from odradek.net.credential_files import PUBLIC, remove_credentials, replace_credentials
from odradek.security.cluster_secret import (
    ADMIN_USER,
    CURRENT_FILE,
    NEXT_FILE,
    NODE_PASSWORD,
    PREVIOUS_FILE,
    RETIRED_FILE,
    TOKEN_SECRET,
    ClusterSecret,
)

USER: Final = ADMIN_USER
PASSWORD_BYTES: Final = 24
_COPY_SECRET: Final = "copy DATA.security/cluster.secret from a node that runs `odradek up --secure`"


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
    def cluster_secret(self) -> Path:
        """Everything that a joining node needs, in one file: the CA with its private key, and the passwords."""
        return self.directory / CURRENT_FILE

    @property
    def next_secret(self) -> Path:
        """During a rotation: the secret that this machine accepts, but does not use yet."""
        return self.directory / NEXT_FILE

    @property
    def previous_secret(self) -> Path:
        """During a rotation: the secret that this machine still accepts, but no longer uses."""
        return self.directory / PREVIOUS_FILE

    @property
    def retired_secrets(self) -> Path:
        """The ids of the secrets that rotations have replaced."""
        return self.directory / RETIRED_FILE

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
        install_next_secret(folder)
        _renew_certificates(folder, hosts)
        user_password = read_user_password(folder)
        node_password, token_secret = _node_secrets(folder)
        _export_secret(folder)
    except OSError as error:
        raise CommandFailed(f"{folder.directory} cannot be written: {(error.strerror or str(error)).lower()}") from error
    except (Misuse, ValueError, KeyError) as error:
        raise CommandFailed(
            f"{folder.directory} cannot be used: {error}",
            help_line="restore its files from another node, or move it away to generate new credentials for nodes and clients",
        ) from error
    return NodeSecrets(user_password, node_password, token_secret)


def import_secret(folder: SecurityFolder, path: Path) -> None:
    """Create `folder` from the `cluster.secret` at `path`. An existing folder is kept, and then the file may be gone.

    Raises:
        CommandFailed: the file is unusable, or the folder belongs to another cluster.
    """
    if path_exists(folder.authority) and not os.path.exists(path):
        return
    secret = read_secret(path)
    try:
        if path_exists(folder.authority):
            if not _is_known(folder, secret):
                raise CommandFailed(
                    f"{folder.directory} has the credentials of another cluster than {path}",
                    help_line="check --secret, or move that folder away if its cluster is no longer needed. "
                    "If this machine missed a rotation, see `odradek cluster secret`",
                )
            return
        folder.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        replace_credentials(folder.certificate, secret.certificate, PUBLIC)
        _store(folder, secret)
    except OSError as error:
        raise CommandFailed(f"{folder.directory} cannot be written: {(error.strerror or str(error)).lower()}") from error


def read_secret(path: Path, *, help_line: str = _COPY_SECRET) -> ClusterSecret:
    """Raises CommandFailed."""
    try:
        return ClusterSecret.parse(path.read_bytes())
    except OSError as error:
        raise CommandFailed(f"cannot read {path}: {(error.strerror or str(error)).lower()}", help_line=help_line) from error
    except ValueError as error:
        raise CommandFailed(f"{path} is not a cluster secret", help_line=help_line) from error


def current_secret(folder: SecurityFolder) -> ClusterSecret:
    """The secret that the next start uses."""
    shared = _properties(folder.secrets)
    return ClusterSecret(
        node_password=shared[NODE_PASSWORD],
        token_secret=shared[TOKEN_SECRET],
        admin_password=read_user_password(folder),
        authority=folder.authority.read_text(encoding="utf-8"),
    )


def retired_ids(folder: SecurityFolder) -> set[str]:
    return set(folder.retired_secrets.read_text(encoding="utf-8").split()) if path_exists(folder.retired_secrets) else set()


def install_next_secret(folder: SecurityFolder) -> None:
    """Complete the switch that `odradek cluster secret use` has started, if there is one."""
    if not (path_exists(folder.previous_secret) and path_exists(folder.next_secret)):
        return
    from odradek.security.self_signed import reissued

    secret = read_secret(folder.next_secret)
    if path_exists(folder.users):
        _change_in_users_file(folder.users, secret.admin_password)
    _store(folder, secret)
    if path_exists(folder.node):
        now = datetime.datetime.now(datetime.UTC)
        replace_credentials(folder.node, reissued(folder.node.read_bytes(), secret.authority.encode(), now))
    _export_secret(folder)
    remove_credentials(folder.next_secret)


def set_trusted_certificates(folder: SecurityFolder, certificates: str) -> None:
    replace_credentials(folder.certificate, certificates, PUBLIC)
    # The client configuration embeds them.
    _write_client_properties(
        folder, read_user_password(folder) if path_exists(folder.properties) else secrets.token_urlsafe(PASSWORD_BYTES)
    )


def _is_known(folder: SecurityFolder, secret: ClusterSecret) -> bool:
    """Whether `secret` belongs to the folder's cluster. A machine's `--secret` may still name the copy that it joined with."""
    rotating = [read_secret(path).id for path in (folder.next_secret, folder.previous_secret) if path_exists(path)]
    return folder.authority.read_bytes() == secret.authority.encode() or secret.id in (*rotating, *retired_ids(folder))


def _store(folder: SecurityFolder, secret: ClusterSecret) -> None:
    _write_client_properties(folder, secret.admin_password)
    replace_credentials(folder.secrets, format_properties({NODE_PASSWORD: secret.node_password, TOKEN_SECRET: secret.token_secret}))
    # The CA comes last, so that an interrupted import is repeated.
    replace_credentials(folder.authority, secret.authority)


def _export_secret(folder: SecurityFolder) -> None:
    """Bring `cluster.secret` up to date. A node also runs from a read-only folder, which then lacks the file."""
    content = current_secret(folder).text()
    is_current = path_exists(folder.cluster_secret) and folder.cluster_secret.read_bytes() == content.encode()
    if not is_current and os.access(folder.directory, os.W_OK):
        replace_credentials(folder.cluster_secret, content)


def _renew_certificates(folder: SecurityFolder, hosts: Sequence[str]) -> None:
    try:
        from odradek.security.self_signed import expiry_of, is_good, issued, new_authority
    except ImportError as error:
        raise CommandFailed(
            "--secure creates a certificate, which needs a library that is not installed", help_line=install_command("security")
        ) from error
    now = datetime.datetime.now(datetime.UTC)
    is_new = not path_exists(folder.authority)
    if is_new:
        key, certificate = new_authority(now)
        set_trusted_certificates(folder, certificate)
        replace_credentials(folder.authority, key + certificate)
    if (expiry := expiry_of(folder.authority.read_text(encoding="utf-8"))) <= now:
        raise CommandFailed(
            f"{folder.directory} cannot be used: its CA expired on {expiry:%Y-%m-%d}",
            help_line="check this machine's clock, or replace the CA with the steps of `odradek cluster secret` and --force",
        )
    if is_new or not path_exists(folder.node) or not is_good(folder.node.read_bytes(), hosts, now):
        replace_credentials(folder.node, "".join(issued(folder.authority.read_bytes(), hosts, now)))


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
    replace_credentials(folder.properties, "".join(f"{name}={value}\n" for name, value in settings.items()))


def _node_secrets(folder: SecurityFolder) -> tuple[str, str]:
    if not path_exists(folder.secrets):
        made = {name: secrets.token_urlsafe(PASSWORD_BYTES) for name in (NODE_PASSWORD, TOKEN_SECRET)}
        replace_credentials(folder.secrets, format_properties(made))
    found = _properties(folder.secrets)
    return found[NODE_PASSWORD], found[TOKEN_SECRET]


def read_node_password(folder: SecurityFolder) -> str:
    return _properties(folder.secrets)[NODE_PASSWORD]


def change_user_password(folder: SecurityFolder, password: str) -> None:
    """Change the password of `USER` in every file. Raises CommandFailed."""
    if not password.isascii() or not password.isprintable() or any(one in password for one in ('"', "\\", "${")):
        raise CommandFailed("this password goes into a JAAS entry, so it must be printable ASCII without double quotes, backslashes or ${")
    try:
        if path_exists(folder.users):
            _change_in_users_file(folder.users, password)
        _write_client_properties(folder, password)
        if path_exists(folder.cluster_secret):
            _export_secret(folder)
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
    replace_credentials(path, json.dumps(data, indent=2) + "\n")


def _properties(path: Path) -> dict[str, str]:
    return dict(parse_properties_file(str(path), path.read_bytes()).properties)
