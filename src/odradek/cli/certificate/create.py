"""`odradek certificate create`: issues a node or user certificate, and creates the certificate authority (CA) on first use.

The command prints settings for server.properties or client.properties to stdout, and everything else to stderr. The CA uses the same file
names as `odradek up --secure`, so `--dir` can point to that command's folder.
"""

from __future__ import annotations

import argparse
import datetime
import os
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from odradek.base.install_hint import install_command
from odradek.base.path_checks import path_exists
from odradek.cli.common.durations import span_type
from odradek.cli.common.password_input import add_password_arguments, given_password
from odradek.cli.node.security_folder import SecurityFolder
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import TABLE, json_lines
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.config.properties import format_properties

DIRECTORY: Final = Path("certificates")
# The names of the CA's files.
_TAKEN_NAMES: Final = ("authority", "certificate")
# The longest validity that browsers and other clients accept.
VALID_DEFAULT: Final = "398d"
# A common name has at most 64 characters, and the name must also be a valid file name.
_NAME: Final = re.compile(r"[\w@][\w.@-]{0,63}")
_HOST: Final = re.compile(r"(?:\*\.)?[^\s/:*@]+|[0-9a-fA-F:.]+")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", type=_name, metavar="NAME", help="the user or node name")
    parser.add_argument(
        "--host", action="append", default=[], type=_hosts, metavar="HOST,...", help="for a node: its host names and IP addresses"
    )
    parser.add_argument("--valid", type=span_type(unit="d"), default=VALID_DEFAULT, metavar="TIME", help=f"default: {VALID_DEFAULT}")
    parser.add_argument(
        "--dir", type=Path, default=DIRECTORY, metavar="DIR", help=f"directory of the CA and the certificates; default: {DIRECTORY}"
    )
    parser.add_argument("--pkcs12", action="store_true", help="also write a password-protected NAME.p12")
    add_password_arguments(parser)
    parser.add_argument("--replace", action="store_true", help="renew an existing certificate")
    parser.add_argument("--dry-run", action="store_true", help="only show what would be written")
    add_output_argument(parser)


def _name(text: str) -> str:
    if not _NAME.fullmatch(text) or text in _TAKEN_NAMES:
        raise argparse.ArgumentTypeError(f"{text!r} is not a valid name; use up to 64 letters, digits and . _ - @")
    return text


def _hosts(text: str) -> list[str]:
    found = [part.strip() for part in text.split(",") if part.strip()]
    for host in found or [text]:
        if not _HOST.fullmatch(host):
            raise argparse.ArgumentTypeError(f"{host!r} is not a host name or IP address; omit the protocol and port")
    return [host if host.isascii() else host.encode("idna").decode() for host in found]


def run(options: argparse.Namespace) -> int:
    if (options.password_file or options.password_stdin) and not options.pkcs12:
        raise CommandFailed("a password applies only to --pkcs12", code=ExitCode.WRONG_USAGE)
    try:
        from odradek.security.self_signed import as_pkcs12, expiry_of, issued, new_authority
    except ImportError as error:
        raise CommandFailed("certificates need a library that is not installed", help_line=install_command("security")) from error
    hosts = list(dict.fromkeys(host for some in options.host for host in some))
    folder, now = SecurityFolder(options.dir.absolute()), datetime.datetime.now(datetime.UTC)
    file, store = (folder.directory / f"{options.name}.{ending}" for ending in ("pem", "p12"))
    if not options.replace and (path_exists(file) or (options.pkcs12 and path_exists(store))):
        raise CommandFailed(f"certificate {file} already exists", help_line="add --replace to renew it, or choose another name")
    contents: dict[Path, str | bytes] = {}
    try:
        if not path_exists(folder.authority):
            key, trusted = new_authority(now)
            contents = {folder.authority: key + trusted, folder.certificate: trusted}
        authority = contents.get(folder.authority) or folder.authority.read_text()
        key, certificate = issued(
            str(authority).encode(), hosts, now, name=options.name, valid=datetime.timedelta(milliseconds=options.valid)
        )
        chain = certificate + str(contents.get(folder.certificate) or folder.certificate.read_text())
        contents[file] = key + chain
        if options.pkcs12:
            contents[store] = b"" if options.dry_run else as_pkcs12(options.name, key, chain, given_password(options, store.name))
        if not options.dry_run:
            _write(folder, contents)
    except OSError as error:
        raise CommandFailed(f"{error.filename or folder.directory} cannot be used: {(error.strerror or str(error)).lower()}") from error
    except ValueError as error:
        raise CommandFailed(
            f"cannot sign with {folder.authority}: {error}",
            help_line="use another --dir to create a new CA, which nodes and clients must then trust",
        ) from error
    return _report(options, hosts, list(contents), folder, expiry_of(certificate)).show()


def _write(folder: SecurityFolder, contents: Mapping[Path, str | bytes]) -> None:
    """Write each file atomically, because running nodes reload renewed certificates. Files with keys are owner-only from creation."""
    folder.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
    for path, content in contents.items():
        new = path.with_name(f".{path.name}.new")
        mode = 0o644 if path == folder.certificate else 0o600
        with os.fdopen(os.open(new, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "wb") as file:
            file.write(content.encode() if isinstance(content, str) else content)
        new.replace(path)


def _report(options: argparse.Namespace, hosts: list[str], files: list[Path], folder: SecurityFolder, expires: datetime.datetime) -> Report:
    if options.output != TABLE:
        row = {
            "name": options.name,
            "principal": f"User:CN={options.name}",
            "hosts": hosts,
            "expires": expires.isoformat().replace("+00:00", "Z"),
            "files": list(map(str, files)),
            "result": "would be created" if options.dry_run else "created",
        }
        return Report(json_lines([row]))
    notes = [f"{'would write' if options.dry_run else 'wrote'} {', '.join(map(str, files))}", f"valid until {expires:%Y-%m-%d}"]
    if not hosts:
        notes.append(f"with ssl.client.auth=required, its principal is User:CN={options.name}")
    settings = format_properties(_settings(folder.directory / f"{options.name}.pem", folder.certificate, is_node=bool(hosts)))
    return Report(settings.splitlines(), notes=notes)


def _settings(certificate: Path, trusted: Path, *, is_node: bool) -> Mapping[str, str]:
    return {
        **({} if is_node else {"security.protocol": "SSL"}),
        "ssl.keystore.type": "PEM",
        "ssl.keystore.location": str(certificate),
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": str(trusted),
    }
