"""`ssl.cipher.suites` by the names that Java gives them: what a client and a listener come to."""

from __future__ import annotations

import ssl
from pathlib import Path

import pytest

from odradek.base.errors import SettingError
from odradek.broker.authentication.tls_contexts import listener_context
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.net.cipher_suites import openssl_name
from tests.support.certificates import Authority

AUTHORITY = Authority()
OLDER = "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256"
NEWER = "TLS_AES_256_GCM_SHA384"


def context_with(directory: Path, suites: str, versions: str = "TLSv1.2,TLSv1.3") -> ssl.SSLContext:
    given = {
        "listeners": "SSL://127.0.0.1:0",
        "ssl.keystore.location": str(AUTHORITY.issue().write(directory / "store.pem")),
        "ssl.cipher.suites": suites,
        "ssl.enabled.protocols": versions,
    }
    return listener_context(Settings.of(BROKER_SETTINGS, given), "SSL")[0]


def agreed(ours: ssl.SSLContext, newest: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3) -> tuple[str, str]:
    """The suite and the version of a connection with a client that has no version behind `newest`."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    theirs = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    theirs.load_verify_locations(cadata=AUTHORITY.pem())
    theirs.maximum_version = newest
    client = theirs.wrap_bio(to_client, to_server, server_hostname="127.0.0.1")
    server = ours.wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server, client, server):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
    cipher = server.cipher()
    assert cipher is not None
    return cipher[0], cipher[1]


def test_only_listed_suites_are_agreed_on(tmp_path: Path) -> None:
    suite, version = agreed(context_with(tmp_path, OLDER))

    assert suite in {openssl_name(name) for name in OLDER.split(",")}
    assert version == "TLSv1.2", "no suite of TLS 1.3 was listed"


def test_clients_of_both_versions_find_their_suite(tmp_path: Path) -> None:
    ours = context_with(tmp_path, f"{OLDER},{NEWER}")

    assert agreed(ours)[1] == "TLSv1.3"
    assert agreed(ours, ssl.TLSVersion.TLSv1_2)[0] in {openssl_name(name) for name in OLDER.split(",")}


def test_older_clients_are_refused_when_only_newer_suites_are_listed(tmp_path: Path) -> None:
    with pytest.raises(ssl.SSLError):
        agreed(context_with(tmp_path, NEWER), ssl.TLSVersion.TLSv1_2)


def test_suites_that_nobody_knows_are_left_out_and_named(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    context = context_with(tmp_path, f"TLS_KRB5_WITH_RC4_128_MD5,{NEWER}")

    assert agreed(context)[1] == "TLSv1.3"
    assert [record.suites for record in caplog.records] == [["TLS_KRB5_WITH_RC4_128_MD5"]]  # type: ignore[attr-defined]


@pytest.mark.parametrize(("suites", "versions"), [("TLS_KRB5_WITH_RC4_128_MD5", "TLSv1.2,TLSv1.3"), (OLDER, "TLSv1.3"), (NEWER, "TLSv1.2")])
def test_setting_that_leaves_no_suite_is_refused(tmp_path: Path, suites: str, versions: str) -> None:
    with pytest.raises(SettingError, match=r"ssl\.cipher\.suites"):
        context_with(tmp_path, suites, versions)


@pytest.mark.parametrize(
    ("name", "theirs"),
    [
        ("TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA384", "ECDHE-RSA-AES256-SHA384"),
        ("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256", "ECDHE-RSA-CHACHA20-POLY1305"),
        ("TLS_RSA_WITH_AES_128_GCM_SHA256", "AES128-GCM-SHA256"),
    ],
)
def test_suite_has_the_name_that_openssl_gives_it(name: str, theirs: str) -> None:
    assert openssl_name(name) == theirs
