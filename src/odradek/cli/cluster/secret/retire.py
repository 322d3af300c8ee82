"""`odradek cluster secret retire`: makes this machine reject the old secret, once no broker uses it."""

from __future__ import annotations

import argparse

from odradek.base.path_checks import path_exists
from odradek.cli.cluster.secret import rotation
from odradek.cli.cluster.secret.brokers import Requirement, add_checked_step_arguments, require_of_brokers
from odradek.cli.cluster.secret.machine import opened_folder, show_result
from odradek.cli.node.security_folder import current_secret, read_secret
from odradek.cli.problems import CommandFailed


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_checked_step_arguments(parser)


def run(options: argparse.Namespace) -> int:
    with opened_folder(options) as folder:
        if path_exists(folder.next_secret):
            raise CommandFailed("this machine still uses the old secret", help_line="run `odradek cluster secret use`, and restart it")
        if not path_exists(folder.previous_secret):
            raise CommandFailed("this machine has no old secret to retire", help_line="`odradek cluster secret status` shows every broker")
        old, new_id = read_secret(folder.previous_secret), current_secret(folder).id
        uses_new = Requirement(
            lambda broker: broker.used_secret == new_id,
            otherwise=f"does not use secret {new_id}",
            help_line="run `odradek cluster secret use` on their machines, and restart them",
        )
        has_retired = Requirement(
            lambda broker: old.id not in broker.accepted_secrets,
            otherwise=f"still accepts secret {old.id}",
            help_line="run `odradek cluster secret retire` on the standby's machines first",
        )
        notes = require_of_brokers(options, folder, uses_new, before_retiring=has_retired)
        rotation.retire(folder)
    notes.append(f"next: repeat this on the other machines, and give clients {folder.certificate}, which no longer has the old CA")
    if options.force:
        notes.append("note: a node that was started with the old secret accepts it until its restart")
    return show_result(options, old, "retired", *notes)
