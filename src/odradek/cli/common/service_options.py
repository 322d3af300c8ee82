"""The options that the HTTP services share. The web libraries are optional, so they are imported only when a service starts."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from contextlib import AbstractAsyncContextManager, nullcontext
from pathlib import Path
from typing import TYPE_CHECKING

from odradek.base.errors import Misuse, StartRefused

if TYPE_CHECKING:
    import ssl

    from odradek.web.access.audit import Audit
    from odradek.web.access.settings import AccessSettings
    from odradek.web.serving import TlsFiles


def add_host_arguments(parser: argparse.ArgumentParser, *, ca_of: str) -> None:
    """`ca_of` names the servers that this one calls."""
    parser.add_argument("--tls-certificate", type=Path, metavar="FILE", help="serve HTTPS with this certificate (PEM, with its chain)")
    parser.add_argument("--tls-key", type=Path, metavar="FILE", help="its private key, if in a separate file")
    parser.add_argument("--tls-ca", type=Path, metavar="FILE", help=f"the CAs of {ca_of} (PEM); default: the system's")
    parser.add_argument("--allowed-host", action="append", default=[], metavar="NAME", help="a DNS name of this server; repeatable")


def add_access_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--kafka-acls", action="store_true", help="require a Kafka password or token, and apply that user's ACLs")
    parser.add_argument("--super-users", metavar="LIST", help="the brokers' super.users; default: detected at login")
    parser.add_argument("--users", type=Path, metavar="FILE", help="require a user of this file instead")
    add_audit_arguments(parser)


def add_skip_argument(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--skip-checks", action="store_true", help="take work even if a dependency or a permission is missing")


def add_audit_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--audit-file", default="", metavar="FILE", help="append the audit log to this file")
    parser.add_argument("--audit-topic", default="", metavar="TOPIC", help="write the audit log to this topic")


def tls_files(options: argparse.Namespace) -> TlsFiles | None:
    from odradek.web.serving import TlsFiles

    if options.tls_certificate is not None:
        return TlsFiles(certificate=str(options.tls_certificate), key=options.tls_key and str(options.tls_key))
    if options.tls_key is not None:
        raise StartRefused("--tls-key needs --tls-certificate")
    return None


def context_certificates(options: argparse.Namespace) -> str:
    """The CAs of the context as PEM, which may be empty."""
    from odradek.cli.common.context_services import ContextServices
    from odradek.net.client_tls import truststore_certificates

    return truststore_certificates(ContextServices(options).security)


def peer_tls(options: argparse.Namespace) -> ssl.SSLContext | None:
    """The context that verifies other servers, or None for the system's CAs."""
    from odradek.net.renewing_tls import trusting_context

    try:
        return None if options.tls_ca is None else trusting_context(options.tls_ca)
    except OSError as error:
        raise StartRefused(
            f"--tls-ca {options.tls_ca} cannot be used: {error.strerror or error}; it must be a readable file in PEM format"
        ) from error


def access_settings(options: argparse.Namespace) -> AccessSettings:
    from odradek.security.authorizer import super_users_of
    from odradek.web.access.settings import AccessSettings

    if options.kafka_acls and options.users is not None:
        raise StartRefused("--kafka-acls and --users are alternatives; remove one of them")
    if options.super_users is not None and not options.kafka_acls:
        raise StartRefused("--super-users needs --kafka-acls")
    try:
        super_users = None if options.super_users is None else super_users_of(options.super_users)
    except Misuse as error:
        raise StartRefused(f"--super-users: {error}; write the list as 'User:admin;User:node'") from error
    return AccessSettings(
        users=options.users,
        has_acls=options.kafka_acls,
        super_users=super_users,
        audit_file=options.audit_file,
        audit_topic=options.audit_topic,
    )


def audit_log(service: str, options: argparse.Namespace, connection: Mapping[str, str]) -> AbstractAsyncContextManager[Audit]:
    """The audit log of a service that connects as its users. Only the audit topic is written with the context's credentials."""
    from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS
    from odradek.web.access.audit import Audit, writing_audit

    if not options.audit_file and not options.audit_topic:
        return nullcontext(Audit())
    login = {name: text for name, text in options.client_settings.items() if name.startswith("sasl.")}
    client = {**connection, **login, BOOTSTRAP_SERVERS: options.bootstrap}
    if options.audit_topic and not login and connection.get("security.protocol", "").upper().startswith("SASL"):
        raise StartRefused("--audit-topic needs a context whose user may write that topic; add --context NAME, or use --audit-file")
    return writing_audit(service, options.audit_file, options.audit_topic, client)
