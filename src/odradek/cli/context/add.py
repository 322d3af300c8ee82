"""`odradek context add`: saves a cluster's connection settings under a name."""

from __future__ import annotations

import argparse
import getpass
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from odradek.base.errors import Misuse, SettingError
from odradek.cli.common.assignments import parse_assignments
from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, CONNECT_URL, REGISTRY_URL, SQL_URL
from odradek.cli.common.cluster_registry import registry_client
from odradek.cli.common.password_input import given_password, only_line
from odradek.cli.common.service_url import service_urls
from odradek.cli.context.arguments import CLIENT_SETTINGS, saved_contexts
from odradek.cli.context.store import context_name, write_contexts
from odradek.cli.node.properties import read_properties_file
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.client.connection.connector import connector_for
from odradek.client.connection.core.address import parse_addresses
from odradek.config.client.context_settings import is_of_registry
from odradek.config.client.load import load_client_settings
from odradek.config.client.security_settings import SASL_JAAS_CONFIG, SASL_PASSWORD, SASL_USERNAME

_LOCATION: Final = ".location"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", metavar="NAME", type=context_name)
    parser.add_argument("-b", "--bootstrap", "--bootstrap-server", metavar="HOST:PORT,...", help="the bootstrap servers")
    parser.add_argument("--set", action="append", default=[], metavar="NAME=VALUE", help="a Kafka client setting; can be repeated")
    parser.add_argument("--config", type=Path, metavar="FILE", help="a Kafka client.properties")
    login, password = parser.add_mutually_exclusive_group(), parser.add_mutually_exclusive_group()
    login.add_argument("--user", metavar="NAME", help="use SCRAM-SHA-512 over TLS; prompts for the password")
    login.add_argument("--token-file", type=Path, metavar="FILE", help="use this file's OAuth token over TLS")
    password.add_argument("--password-stdin", action="store_true", help="read the password from standard input")
    password.add_argument("--password-file", type=Path, metavar="FILE", help="read the password from a file")
    parser.add_argument("--tls-ca", metavar="FILE", help="the CAs of the brokers and services (PEM)")
    parser.add_argument("--registry", type=service_urls, metavar="URL,...", help="the cluster's schema registry")
    parser.add_argument("--connect", type=service_urls, metavar="URL,...", help="its Connect workers")
    parser.add_argument("--sql", type=service_urls, metavar="URL,...", help="its SQL servers")
    parser.add_argument("--use", action="store_true", help="make it the current context; the first always is")
    parser.add_argument("--replace", action="store_true", help="replace an existing context")


def run(options: argparse.Namespace) -> int:
    path, contexts = saved_contexts()
    existing = contexts.spelt(options.name)
    if existing is not None and not options.replace:
        raise CommandFailed(f"context {existing} already exists", help_line="add --replace, or choose another name")
    settings = _settings(options)
    _check(settings)
    changed = (contexts if existing is None else contexts.without(existing)).with_context(options.name, settings)
    if options.use or contexts.current is None or contexts.current == existing:
        changed = changed.with_current(options.name)
    write_contexts(path, changed)
    use = "is the current one" if changed.current == options.name else f"odradek context use {options.name} makes it the current one"
    print(f"saved {options.name}: {settings[BOOTSTRAP_SERVERS]}; {use}", file=sys.stderr)
    return ExitCode.DONE


def _settings(options: argparse.Namespace) -> dict[str, str]:
    file = read_properties_file(options.config).properties if options.config is not None else {}
    settings = {**_with_options(file, options), **parse_assignments(options.set, option="--set")}
    if options.bootstrap is not None:
        settings = {BOOTSTRAP_SERVERS: options.bootstrap} | settings | {BOOTSTRAP_SERVERS: options.bootstrap}
    if options.password_file is not None:
        settings[SASL_PASSWORD.name] = given_password(options, options.name)
    elif options.password_stdin:
        settings[SASL_PASSWORD.name] = only_line(sys.stdin.buffer.readline(), "standard input")
    elif SASL_USERNAME.name in settings and not {SASL_PASSWORD.name, SASL_JAAS_CONFIG.name} & set(settings) and sys.stdin.isatty():
        settings[SASL_PASSWORD.name] = getpass.getpass(f"Password for {settings[SASL_USERNAME.name]}: ")
    elif options.user is not None and SASL_PASSWORD.name not in settings:
        settings[SASL_PASSWORD.name] = given_password(options, options.user, is_new=False)
    # Make paths absolute, because the context is used from any working directory.
    return {name: str(Path(value).absolute()) if name.endswith(_LOCATION) and value else value for name, value in settings.items()}


def _with_options(file: Mapping[str, str], options: argparse.Namespace) -> dict[str, str]:
    """A login or CA in the options replaces that of the file, so that another user's password is not saved."""
    given = {REGISTRY_URL: options.registry, CONNECT_URL: options.connect, SQL_URL: options.sql, "ssl.truststore.location": options.tls_ca}
    if options.user is not None:
        given |= {"sasl.mechanism": "SCRAM-SHA-512", SASL_USERNAME.name: options.user}
    elif options.token_file is not None:
        given |= {"sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.token.endpoint.url": options.token_file.absolute().as_uri()}
    settings = dict(file)
    if "sasl.mechanism" in given:
        settings = {name: text for name, text in settings.items() if not name.startswith("sasl.")}
        if not settings.get("security.protocol", "").upper().startswith("SASL"):
            settings["security.protocol"] = "SASL_SSL"
    if options.tls_ca is not None:
        settings = {"security.protocol": "SSL"} | {name: text for name, text in settings.items() if not name.startswith("ssl.truststore.")}
    return settings | {name: text for name, text in given.items() if text is not None}


def _check(settings: dict[str, str]) -> None:
    """Validate the settings now, so that errors do not wait for the first connection."""
    if not settings.get(BOOTSTRAP_SERVERS):
        raise CommandFailed("a context needs an address", help_line="add -b HOST:PORT", code=ExitCode.WRONG_USAGE)
    try:
        parse_addresses(settings[BOOTSTRAP_SERVERS])
        of_kafka = {name: one for name, one in settings.items() if not is_of_registry(name) and name not in (CONNECT_URL, SQL_URL)}
        connector_for(load_client_settings(CLIENT_SETTINGS, of_kafka))
        for name in settings.keys() & {CONNECT_URL, SQL_URL}:
            service_urls(settings[name])
        if of_registry := {name: one for name, one in settings.items() if is_of_registry(name)}:
            registry_client(of_registry)
    except (Misuse, SettingError, argparse.ArgumentTypeError) as error:
        raise CommandFailed(f"cannot save the context: {error}", code=ExitCode.WRONG_USAGE) from error
