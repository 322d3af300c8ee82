"""The steps of a rotation in one machine's security folder.

A machine first accepts the new secret, then uses it, and finally rejects the old one. Machines that are one step apart work together. The
secret never passes through the cluster, where a holder of the old one could read it. Repeating an interrupted step completes it.
"""

from __future__ import annotations

import datetime
import secrets
from pathlib import Path

from odradek.base.path_checks import path_exists
from odradek.cli.node.security_folder import (
    PASSWORD_BYTES,
    SecurityFolder,
    current_secret,
    install_next_secret,
    read_secret,
    retired_ids,
    set_trusted_certificates,
)
from odradek.cli.problems import CommandFailed
from odradek.net.credential_files import remove_credentials, replace_credentials
from odradek.security.cluster_secret import ClusterSecret
from odradek.security.pem import certificates_in


def new_secret(now: datetime.datetime) -> ClusterSecret:
    from odradek.security.self_signed import new_authority

    return ClusterSecret(
        node_password=secrets.token_urlsafe(PASSWORD_BYTES),
        token_secret=secrets.token_urlsafe(PASSWORD_BYTES),
        admin_password=secrets.token_urlsafe(PASSWORD_BYTES),
        authority="".join(new_authority(now)),
    )


def add(folder: SecurityFolder, secret: ClusterSecret, now: datetime.datetime) -> None:
    """Accept `secret` in addition to the current one. Raises CommandFailed."""
    from odradek.security.self_signed import issued

    if path_exists(folder.previous_secret):
        raise CommandFailed("the previous rotation is unfinished on this machine", help_line="run `odradek cluster secret retire` first")
    if secret.id == current_secret(folder).id or secret.id in retired_ids(folder):
        raise CommandFailed(
            f"secret {secret.id} is not new: this machine uses it or has retired it",
            help_line="pass the file next.secret that `odradek cluster secret create` wrote",
        )
    if path_exists(folder.next_secret) and (other := read_secret(folder.next_secret)) != secret:
        raise CommandFailed(
            f"this machine already has another new secret, {other.id}",
            help_line="create the secret on one machine only; `odradek cluster secret cancel` discards this machine's",
        )
    try:
        issued(secret.authority.encode(), (), now)
    except ValueError as error:
        raise CommandFailed(f"the CA of the new secret cannot be used: {error}") from error
    # A node reports the secret as accepted when its file appears, so the CA must be trusted by then.
    set_trusted_certificates(folder, _trusted_without(folder, secret) + secret.certificate)
    replace_credentials(folder.next_secret, secret.text())


def use(folder: SecurityFolder) -> None:
    """Make the added secret the current one, and keep accepting the old one."""
    if not path_exists(folder.previous_secret):
        # Once both files exist, a start of the node also completes this step.
        replace_credentials(folder.previous_secret, current_secret(folder).text())
    install_next_secret(folder)


def retire(folder: SecurityFolder) -> None:
    """Stop accepting the old secret, for good."""
    ids = retired_ids(folder) | {read_secret(folder.previous_secret).id}
    replace_credentials(folder.retired_secrets, "".join(f"{retired_id}\n" for retired_id in sorted(ids)))
    _discard(folder, folder.previous_secret)


def cancel(folder: SecurityFolder) -> None:
    """Undo `add`."""
    _discard(folder, folder.next_secret)


def _discard(folder: SecurityFolder, file: Path) -> None:
    set_trusted_certificates(folder, _trusted_without(folder, read_secret(file)))
    remove_credentials(file)


def _trusted_without(folder: SecurityFolder, secret: ClusterSecret) -> str:
    """The operator may have added other CAs, which stay."""
    return certificates_in(folder.certificate.read_text(encoding="utf-8")).replace(secret.certificate, "")
