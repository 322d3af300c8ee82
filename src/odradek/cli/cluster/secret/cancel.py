"""`odradek cluster secret cancel`: discards this machine's next secret, if no broker uses it yet."""

from __future__ import annotations

import argparse

from odradek.base.path_checks import path_exists
from odradek.cli.cluster.secret import rotation
from odradek.cli.cluster.secret.brokers import Requirement, add_checked_step_arguments, require_of_brokers
from odradek.cli.cluster.secret.machine import opened_folder, show_result
from odradek.cli.node.security_folder import read_secret
from odradek.cli.problems import CommandFailed


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_checked_step_arguments(parser)


def run(options: argparse.Namespace) -> int:
    help_line = "finish the rotation instead: `odradek cluster secret status` shows the next step"
    with opened_folder(options) as folder:
        if path_exists(folder.previous_secret):
            raise CommandFailed("this machine has already switched to the new secret", help_line=help_line)
        if not path_exists(folder.next_secret):
            raise CommandFailed("this machine has no new secret to discard")
        secret = read_secret(folder.next_secret)
        uses_old = Requirement(
            lambda broker: secret.id not in (broker.used_secret, broker.accepted_secrets[0]),
            otherwise=f"has switched to secret {secret.id}",
            help_line=help_line,
        )
        require_of_brokers(options, folder, uses_old)
        rotation.cancel(folder)
    return show_result(options, secret, "discarded")
