"""Which cluster a command asks, and how it gets in: by `-b`, `--context`, ODRADEK_CONTEXT, the current context, or on this machine.

An address that is given by `-b` alone gets nothing of the current context: a password is for the cluster that it was saved with.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Collection, Mapping
from typing import TYPE_CHECKING, Final

from odradek.cli.problems import CommandFailed, ExitCode

if TYPE_CHECKING:
    from odradek.base.errors import OdradekError
    from odradek.client.connection.connector import Connector

BOOTSTRAP_DEFAULT: Final = "127.0.0.1:9092"
BOOTSTRAP_SERVERS: Final = "bootstrap.servers"
ENVIRONMENT: Final = "ODRADEK_CONTEXT"
# What to do when nobody responds.
NO_BROKER: Final = "is a broker running there? -b names another; `odradek up` starts one"

# What to do about a topic that is not there.
TOPIC_NAMES: Final = "`odradek topic list` has the names"
# How it ends when somebody is there, and speaks something else.
_HUNG_UP: Final = ("closed the connection", "reset by peer")


def add_bootstrap_arguments(parser: argparse.ArgumentParser) -> None:
    """The options that `choose_cluster` reads."""
    parser.add_argument(
        "-b", "--bootstrap", "--bootstrap-server", metavar="HOST:PORT,...", help=f"default: the current context, else {BOOTSTRAP_DEFAULT}"
    )
    parser.add_argument("--context", metavar="CONTEXT", help="a cluster of `odradek context`")


def choose_cluster(options: argparse.Namespace, environment: Mapping[str, str] = os.environ) -> None:
    """Put the address into `options.bootstrap`, and the settings that belong to it into `options.client_settings`.

    Raises:
        CommandFailed: there is no context of that name, or it has no address.
    """
    options.client_settings = {}
    # Whether it was named for this command: a file of settings may name another one.
    options.is_cluster_given = options.bootstrap is not None or options.context is not None
    if options.bootstrap is not None and options.context is None:
        return
    settings = settings_of_context(options.context, environment)
    address = settings.pop(BOOTSTRAP_SERVERS, None)
    options.bootstrap = options.bootstrap or address or BOOTSTRAP_DEFAULT
    options.client_settings = settings


def settings_of_context(name: str | None, environment: Mapping[str, str]) -> dict[str, str]:
    """The settings of the named context, or else of the one that counts; nothing where there is none."""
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
    return settings


def missing_context(name: str, known: Collection[str], *, named_by: str | None = None) -> CommandFailed:
    """There is no context of this name."""
    there = f"there {'is' if len(known) == 1 else 'are'} {', '.join(known)}" if known else "there is none yet"
    return CommandFailed(
        f"there is no context {name}" + (f", which {named_by} names" if named_by else ""),
        why=there,
        help_line=f"odradek context add {name} -b HOST:PORT",
        code=ExitCode.WRONG_USAGE,
    )


def connector_of(options: argparse.Namespace) -> Connector:
    """How connections to the chosen cluster are made.

    Raises:
        Misuse: what the context says about TLS or SASL cannot be used.
        SettingError: a value is not allowed.
    """
    return connector_with(getattr(options, "client_settings", {}))


def connector_with(given: Mapping[str, str]) -> Connector:
    """How connections are made with these settings of a client, of which many are about other things.

    Raises:
        Misuse: what they say about TLS or SASL cannot be used.
        SettingError: a value is not allowed.
    """
    if not given:
        from odradek.client.connection.connector import connect_plaintext

        return connect_plaintext
    from odradek.client.connection.connector import connector_for
    from odradek.config.client.load import load_client_settings
    from odradek.config.client.security_settings import SECURITY_SETTINGS

    table = {setting.name: setting for setting in SECURITY_SETTINGS}
    return connector_for(load_client_settings(table, _known_to(table, given)))


def settings_for(table: Collection[str], options: argparse.Namespace) -> dict[str, str]:
    """Those settings of the chosen cluster that are in a client's table: producers know others than consumers."""
    return _known_to(table, getattr(options, "client_settings", {}))


def _known_to(table: Collection[str], given: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in given.items() if name in table}


def failure_of(error: CommandFailed | OdradekError | OSError) -> CommandFailed:
    """The failure of a command that has ended with `error`: all say in the same words that no broker is there."""
    if isinstance(error, CommandFailed):
        return error
    from odradek.base.error_codes import ErrorCode
    from odradek.client.errors import DeadlinePassed, NoBrokerReached, Refused

    if isinstance(error, NoBrokerReached):
        names = ", ".join(map(str, error.reason_by_address))
        reasons = dict.fromkeys(error.reason_by_address.values())
        help_line = NO_BROKER
        if any(reason.endswith(_HUNG_UP) for reason in reasons):
            help_line = f"it may want TLS or a login: `odradek doctor -b {names.replace(' ', '')}` finds out"
        return CommandFailed(f"cannot reach {names}: {', '.join(reasons)}", help_line=help_line)
    if isinstance(error, Refused) and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
        return CommandFailed(str(error), help_line=TOPIC_NAMES)
    return CommandFailed(str(error), help_line=NO_BROKER if isinstance(error, DeadlinePassed) else None)
