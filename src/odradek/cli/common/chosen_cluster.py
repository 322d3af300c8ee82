"""Selects a command's cluster and credentials from `-b`, `--context`, ODRADEK_CONTEXT or the current context, defaulting to localhost.

An address given with `-b` alone inherits nothing from the current context, so a password is sent only to the cluster it was saved for.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from typing import TYPE_CHECKING, Final

from odradek.base.errors import ExplainedError, OdradekError, UsageError
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.client import context_settings

if TYPE_CHECKING:
    from odradek.client.connection.connector import Connector

BOOTSTRAP_DEFAULT: Final = context_settings.BOOTSTRAP_DEFAULT
# Only the cluster at these addresses has its services on the default ports.
DEFAULT_ADDRESSES: Final = (BOOTSTRAP_DEFAULT, "localhost:9092")
BOOTSTRAP_SERVERS: Final = context_settings.BOOTSTRAP_SERVERS
REGISTRY_URL: Final = context_settings.REGISTRY_URL
CONNECT_URL: Final = context_settings.CONNECT_URL
SQL_URL: Final = context_settings.SQL_URL
ENVIRONMENT: Final = "ODRADEK_CONTEXT"
# The hint for an unreachable cluster.
NO_BROKER: Final = "is a broker running there? use -b for another address, or `odradek up` to start one"
# The hint for a broker that responds, if the authentication fails.
WRONG_CREDENTIALS: Final = "check the context's credentials and CA certificate; `odradek doctor` names the setting to change"

# The hint for an unknown topic.
TOPIC_NAMES: Final = "`odradek topic list` shows the topics"


def add_bootstrap_arguments(parser: argparse.ArgumentParser) -> None:
    """Add the options that `choose_cluster` reads."""
    parser.add_argument(
        "-b", "--bootstrap", "--bootstrap-server", metavar="HOST:PORT,...", help=f"default: the current context, else {BOOTSTRAP_DEFAULT}"
    )
    add_context_argument(parser)


def add_context_argument(parser: argparse._ActionsContainer) -> None:
    """Enough for a command that calls only a service of the cluster."""
    parser.set_defaults(bootstrap=None)
    parser.add_argument("--context", metavar="CONTEXT", help="a cluster saved with `odradek context`")


def add_client_config_argument(parser: argparse.ArgumentParser) -> None:
    """Add `--config`, for a command that is run on a new cluster before it has a context."""
    parser.add_argument("--config", dest="client_config", metavar="FILE", help="a Kafka client.properties, instead of a context")


def choose_cluster(options: argparse.Namespace, environment: Mapping[str, str] = os.environ) -> None:
    """Set `options.bootstrap` to the cluster's address and `options.client_settings` to its client settings.

    `options.context_settings` is the whole context, with its addresses.

    Raises:
        CommandFailed: the context does not exist or has no address.
    """
    options.client_settings, options.context_settings = {}, {}
    # Record whether the command line named the cluster, because a settings file may name a different one.
    options.is_cluster_given = options.bootstrap is not None or options.context is not None
    if getattr(options, "client_config", None) is not None:
        saved = _settings_of_file(options, environment)
    elif options.bootstrap is not None and options.context is None:
        return
    else:
        saved = settings_of_context(options.context, environment)
    options.context_settings = saved
    options.bootstrap = options.bootstrap or saved.get(BOOTSTRAP_SERVERS) or BOOTSTRAP_DEFAULT
    options.client_settings = context_settings.client_settings_of(saved)


def _settings_of_file(options: argparse.Namespace, environment: Mapping[str, str]) -> dict[str, str]:
    from pathlib import Path

    from odradek.cli.common.provided_settings import resolved_settings
    from odradek.cli.node.properties import read_properties_file

    if options.context is not None:
        raise CommandFailed("--config and --context both select credentials: use only one", code=ExitCode.WRONG_USAGE)
    settings = dict(read_properties_file(Path(options.client_config)).properties)
    return settings | resolved_settings(settings, environment)


def settings_of_context(name: str | None, environment: Mapping[str, str]) -> dict[str, str]:
    """Return the settings of the named context, or else of the active one. The result is empty if no context is active."""
    from odradek.cli.context.store import contexts_path, read_contexts

    named_by = "--context" if name is not None else ENVIRONMENT
    wanted = name or environment.get(ENVIRONMENT) or None
    try:
        path = contexts_path(environment)
    except CommandFailed:
        if wanted is None:
            # A service without a home directory works without contexts.
            return {}
        raise
    contexts = read_contexts(path)
    if wanted is None:
        wanted, named_by = contexts.current, f"{path}"
    if wanted is None:
        return {}
    found = contexts.spelt(wanted)
    if found is None:
        raise missing_context(wanted, contexts.body_by_name, named_by=named_by)
    settings = contexts.settings(found)
    if not settings.get(BOOTSTRAP_SERVERS):
        raise CommandFailed(f"the context {found} has no {BOOTSTRAP_SERVERS}", help_line=f"add it below [{found}] in {path}")
    if "config.providers" in settings:
        from odradek.cli.common.provided_settings import resolved_settings

        # The providers' own settings stay, because a Connect worker uses them for its connectors.
        settings |= resolved_settings(settings, environment)
    return settings


def missing_context(name: str, known: Collection[str], *, named_by: str | None = None) -> CommandFailed:
    """Return the error for an unknown context."""
    import shlex

    there = f"there {'is' if len(known) == 1 else 'are'} {', '.join(known)}" if known else "no contexts are saved"
    return CommandFailed(
        f"context {name} does not exist" + (f", set by {named_by}" if named_by else ""),
        why=there,
        help_line=f"odradek context add {shlex.quote(name)} -b HOST:PORT",
        code=ExitCode.WRONG_USAGE,
    )


def connector_of(options: argparse.Namespace) -> Connector:
    """Return the connector for the selected cluster.

    Raises:
        Misuse: the context's TLS or SASL settings are unusable.
        SettingError: a value is invalid.
    """
    return connector_with(getattr(options, "client_settings", {}))


def connector_with(given: Mapping[str, str]) -> Connector:
    """Return the connector for these client settings. Only the security settings are used.

    Raises:
        Misuse: the TLS or SASL settings are unusable.
        SettingError: a value is invalid.
    """
    if not given:
        from odradek.client.connection.connector import connect_plaintext

        return connect_plaintext
    from odradek.client.connection.connector import connector_for
    from odradek.config.client.load import load_known_settings
    from odradek.config.client.security_settings import SECURITY_SETTINGS

    table = {setting.name: setting for setting in SECURITY_SETTINGS}
    return connector_for(load_known_settings(table, given))


def settings_for(table: Collection[str], options: argparse.Namespace) -> dict[str, str]:
    """Return the selected cluster's settings that are in `table`. Producers and consumers accept different settings."""
    given: Mapping[str, str] = getattr(options, "client_settings", {})
    return {name: value for name, value in given.items() if name in table}


def failure_of(error: CommandFailed | OdradekError | OSError) -> CommandFailed:
    """Convert `error` to a CommandFailed, so that all commands report an unreachable cluster in the same words."""
    if isinstance(error, CommandFailed):
        return error
    if isinstance(error, ExplainedError):
        code = ExitCode.WRONG_USAGE if isinstance(error, UsageError) else ExitCode.REFUSED
        return CommandFailed(error.what, why=error.why, help_line=error.help_line, code=code)
    from odradek.base.error_codes import ErrorCode
    from odradek.client.errors import BrokerError, NoBrokersAvailable, OperationTimedOut

    if isinstance(error, NoBrokersAvailable):
        names = ", ".join(map(str, error.reason_by_address))
        reasons = dict.fromkeys(error.reason_by_address.values())
        help_line = NO_BROKER
        if error.authentication_failed:
            help_line = WRONG_CREDENTIALS
        elif error.was_disconnected:
            help_line = f"it may require TLS or SASL: check with `odradek doctor -b {names.replace(' ', '')}`"
        return CommandFailed(f"cannot reach {names}: {', '.join(reasons)}", help_line=help_line)
    if isinstance(error, BrokerError) and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return CommandFailed(str(error), help_line=TOPIC_NAMES)
    return CommandFailed(str(error), help_line=NO_BROKER if isinstance(error, OperationTimedOut) else None)


@contextmanager
def as_command_failure() -> Iterator[None]:
    """Convert the errors of lower layers, for commands that collect a CommandFailed per item."""
    try:
        yield
    except ExplainedError as error:
        raise failure_of(error) from error
