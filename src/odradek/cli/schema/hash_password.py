"""`odradek schema hash-password`: prints an entry for the users file of the registry and the Connect worker."""

from __future__ import annotations

import argparse
import json
import secrets
from typing import Final

from odradek.cli.common.password_input import add_password_arguments, given_password
from odradek.cli.problems import ExitCode
from odradek.web.login import ALGORITHMS, password_hash

SALT_BYTES: Final = 16


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("user", metavar="USER", help="the user name")
    parser.add_argument("--algorithm", choices=ALGORITHMS, default="scrypt", help="default: scrypt; the others use PBKDF2")
    add_password_arguments(parser)


def run(options: argparse.Namespace) -> int:
    salt = secrets.token_urlsafe(SALT_BYTES)
    digest = password_hash(given_password(options, options.user), salt, options.algorithm)
    print(json.dumps({"username": options.user, "algorithm": options.algorithm, "salt": salt, "password_hash": digest}, ensure_ascii=False))
    return ExitCode.DONE
