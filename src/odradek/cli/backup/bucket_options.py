"""The arguments that name a backup's bucket."""

from __future__ import annotations

import argparse
import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path

from odradek.backup.errors import BackupError, DamagedObject
from odradek.base.path_checks import path_exists
from odradek.buckets.bucket import Bucket
from odradek.buckets.opening import open_bucket
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.broker.remote_store import SCHEMES, StoreAddress
from odradek.storage.files.filesystem import RealFileSystem
from odradek.storage.tiered.store import StoreError

URL_HELP = "a folder, or s3://, gs:// or az://BUCKET/PREFIX"
DAMAGE_HELP = "`odradek backup verify` shows which points are intact"
# Unlike AWS_ENDPOINT_URL, ODRADEK_BACKUP_OPTION_ENDPOINT does not also apply to tiered storage and connectors.
OPTION_VARIABLE_PREFIX = "ODRADEK_BACKUP_OPTION_"


def add_bucket_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("url", type=backup_url, metavar="URL", help=URL_HELP)
    parser.add_argument("--store-option", action="append", default=[], metavar="NAME=VALUE", help="for example endpoint=URL; repeatable")


def backup_url(text: str) -> str:
    """The one spelling of a bucket's URL, by which the cluster knows the backup."""
    scheme, separator, rest = text.partition("://")
    if not text:
        raise argparse.ArgumentTypeError(f"the URL is empty; use {URL_HELP}")
    if not separator:
        return f"file://{Path(text).expanduser().absolute()}"
    scheme = scheme.lower()
    if "@" in rest.partition("/")[0] or (scheme != "file" and "?" in rest):
        raise argparse.ArgumentTypeError("the URL is shown in the status, so it cannot have credentials or options; use the environment")
    has_location = rest.startswith("/") and rest.strip("/") if scheme == "file" else rest.partition("/")[0]
    if scheme not in SCHEMES or not has_location:
        raise argparse.ArgumentTypeError(f"{text} is not the URL of a backup; use {URL_HELP}")
    return f"{scheme}://{rest.rstrip('/')}"


def folder_of(url: str) -> Path | None:
    """None for an object store."""
    address = StoreAddress(url, {})
    return Path(address.path) if address.scheme == "file" else None


def store_address(url: str, store_options: Sequence[str], environment: Mapping[str, str] = os.environ) -> StoreAddress:
    """The command line takes precedence over the environment, whose options do not apply to a folder."""
    variables = environment.items() if folder_of(url) is None else ()
    prefix = OPTION_VARIABLE_PREFIX
    options = {name.removeprefix(prefix).lower(): value for name, value in variables if name.startswith(prefix) and value}
    for text in store_options:
        name, separator, value = text.partition("=")
        if not separator:
            raise CommandFailed("--store-option takes NAME=VALUE", code=ExitCode.WRONG_USAGE)
        options[name] = value
    address = StoreAddress(url, options)
    if options and address.scheme == "file":
        raise CommandFailed("--store-option does not apply to a folder", code=ExitCode.WRONG_USAGE)
    return address


def bucket_of(options: argparse.Namespace, *, may_be_new: bool = False) -> Bucket:
    """This does not contact an object store."""
    folder = folder_of(options.url)
    if folder is not None and not may_be_new and not path_exists(folder):
        raise CommandFailed(f"the backup's folder {folder} does not exist", help_line="check the path, or mount its volume")
    with backup_failures():
        return open_bucket(store_address(options.url, options.store_option), RealFileSystem())


@contextmanager
def backup_failures() -> Iterator[None]:
    try:
        yield
    except DamagedObject as error:
        raise CommandFailed(str(error), help_line=f"{DAMAGE_HELP}; choose one with --at") from error
    except (BackupError, StoreError) as error:
        raise CommandFailed(str(error)) from error
