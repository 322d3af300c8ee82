"""`odradek certificate show`: prints the subject, issuer and expiry of the certificates in the given files."""

from __future__ import annotations

import argparse
import datetime
from pathlib import Path
from typing import TYPE_CHECKING, Final

from odradek.base.install_hint import install_command
from odradek.cli.common.password_input import add_password_arguments, given_password, has_password_source
from odradek.cli.output.report import Report, add_output_argument
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed

if TYPE_CHECKING:
    from cryptography import x509

FILE_BYTES_MAX: Final = 1 << 20
_COLUMNS: Final = ("file", "subject", "hosts", "expires", "days_left", "issuer")
_DISPENSABLE: Final = ("issuer", "file")
_PEM: Final = b"-----BEGIN CERTIFICATE-----"


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("files", nargs="+", type=Path, metavar="FILE", help="PEM or PKCS#12")
    add_password_arguments(parser)
    add_output_argument(parser)


def run(options: argparse.Namespace) -> int:
    now = datetime.datetime.now(datetime.UTC)
    rows: list[dict[str, object]] = []
    report = Report()
    for path in options.files:
        try:
            rows += [_row(path, one, now) for one in _certificates(path, options)]
        except CommandFailed as failure:
            report.failures.append(failure)
    report.done_count = len(rows)
    report.lines = lines_of(options.output, _COLUMNS, rows, dispensable=_DISPENSABLE) if rows else []
    return report.show()


def _certificates(path: Path, options: argparse.Namespace) -> list[x509.Certificate]:
    try:
        from cryptography import x509
        from cryptography.hazmat.primitives.serialization import pkcs12
    except ImportError as error:
        raise CommandFailed("certificates need a library that is not installed", help_line=install_command("security")) from error
    try:
        with path.open("rb") as file:
            data = file.read(FILE_BYTES_MAX)
    except OSError as error:
        raise CommandFailed(f"{path} cannot be read: {(error.strerror or str(error)).lower()}") from error
    try:
        if _PEM in data:
            return x509.load_pem_x509_certificates(data)
        if data[:1] != b"\x30":
            raise CommandFailed(f"{path} is neither a PEM certificate nor a PKCS#12 file")
        password = given_password(options, path.name, is_new=False) if has_password_source(options) else ""
        store = pkcs12.load_pkcs12(data, password.encode())
    except ValueError as error:
        help_line = "pass the password of a PKCS#12 file with --password-file or --password-stdin"
        raise CommandFailed(f"{path} is corrupt, or the password is wrong", help_line=help_line) from error
    return [one.certificate for one in (store.cert, *store.additional_certs) if one is not None]


def _row(path: Path, one: x509.Certificate, now: datetime.datetime) -> dict[str, object]:
    from cryptography import x509

    try:
        names = one.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        hosts = [*names.get_values_for_type(x509.DNSName), *map(str, names.get_values_for_type(x509.IPAddress))]
    except x509.ExtensionNotFound:
        hosts = []
    return {
        "file": str(path),
        "subject": one.subject.rfc4514_string(),
        "hosts": ", ".join(hosts) or None,
        "expires": one.not_valid_after_utc.isoformat().replace("+00:00", "Z"),
        "days_left": (one.not_valid_after_utc - now).days,
        "issuer": one.issuer.rfc4514_string(),
    }
