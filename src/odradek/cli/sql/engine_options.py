"""The options that configure a SQL engine, whether it runs in a server or in the shell."""

from __future__ import annotations

import argparse
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from odradek.cli.common.chosen_cluster import BOOTSTRAP_SERVERS, CONNECT_URL
from odradek.cli.problems import CommandFailed, ExitCode

_SETTING_BY_OPTION = {
    "service_id": "ksql.service.id",
    "registry": "ksql.schema.registry.url",
    "connect": "ksql.connect.url",
    "functions": "ksql.extension.dir",
    "state_dir": "state.dir",
    "queries": "ksql.queries.file",
}

PORT_DEFAULT: Final = 8088


def add_engine_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--service-id", metavar="ID", help="the name of the shared catalog; default: default_")
    parser.add_argument("--registry", metavar="URL", help="the schema registry")
    parser.add_argument("--connect", metavar="URL", help="the Connect worker")
    parser.add_argument("--functions", metavar="DIR", help="a folder with user functions")
    parser.add_argument("--state-dir", metavar="DIR", help="local state; default: a temporary directory")
    parser.add_argument("--set", type=assignment, action="append", default=[], metavar="NAME=VALUE", help="a setting; can be repeated")


def assignment(text: str) -> tuple[str, str]:
    name, equals, value = text.partition("=")
    if not equals or not name:
        raise argparse.ArgumentTypeError(f"{text!r} is not NAME=VALUE")
    return name, value


def engine_flags(options: argparse.Namespace) -> dict[str, str]:
    """The settings that dedicated options give."""
    return {name: str(value) for option, name in _SETTING_BY_OPTION.items() if (value := getattr(options, option, None)) is not None}


def read_settings(path: Path | None) -> Mapping[str, str]:
    from odradek.cli.common.provided_settings import resolved_settings
    from odradek.config.properties_file import parse_properties_file

    if path is None:
        return {}
    try:
        file = parse_properties_file(str(path), path.read_bytes())
    except OSError as error:
        raise CommandFailed(f"{path} cannot be read: {error.strerror}", code=ExitCode.WRONG_USAGE) from error
    except ValueError as error:
        raise CommandFailed(f"{path} cannot be read: {error}", code=ExitCode.WRONG_USAGE) from error
    return resolved_settings(file.properties)


def engine_settings(options: argparse.Namespace, from_file: Mapping[str, str]) -> dict[str, str]:
    """Options override the file. A file that names its cluster gets no credentials from the current context."""
    from odradek.config.client.admin_settings import ADMIN_SETTINGS
    from odradek.sql.runtime.server.settings import normalized

    given = normalized({name: text.strip() for name, text in from_file.items()}) | normalized(dict(options.set)) | engine_flags(options)
    if BOOTSTRAP_SERVERS in given and not options.is_cluster_given:
        return given
    context = {name: text for name, text in options.client_settings.items() if name in ADMIN_SETTINGS or name.startswith("ksql.")}
    if CONNECT_URL in options.context_settings:
        context[CONNECT_URL] = options.context_settings[CONNECT_URL]
    return context | given | {BOOTSTRAP_SERVERS: options.bootstrap}


def context_connect(options: argparse.Namespace, given: Mapping[str, str]) -> dict[str, str]:
    """The engine's settings for the context's Connect worker: its URL and CA. Another URL in `given` gets neither."""
    from odradek.cli.common.context_services import ContextServices
    from odradek.sql.runtime.server import settings

    services = ContextServices(options)
    if (url := given.get(settings.CONNECT_URL.name) or services.url(CONNECT_URL)) is None:
        return {}
    certificates = services.certificates(CONNECT_URL, url)
    if certificates is None or settings.CONNECT_CA.name in given:
        return {}
    return {settings.CONNECT_URL.name: url, settings.CONNECT_CERTIFICATES.name: certificates}


def context_registry(options: argparse.Namespace, given: Mapping[str, str]) -> dict[str, str]:
    """The engine's settings for the context's registry: its URL, CA and login. Another URL in `given` gets none of them."""
    from odradek.cli.common.context_services import ContextServices

    return ContextServices(options).sql_registry_settings(given)
