"""Stores of keys and certificates, as people have them, and their renewal."""

from __future__ import annotations

import os
import ssl
from collections.abc import Callable
from pathlib import Path

import pytest

from odradek.base.clock import ManualClock
from odradek.base.errors import SettingError
from odradek.broker.authentication.tls_contexts import LOOKED_AT_INTERVAL_MS, TlsContexts, dialling_context, listener_context
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from tests.support.certificates import Authority, Certificate

AUTHORITY = Authority()


def settings(**given: object) -> Settings:
    named = {name.replace("_", "."): str(value) for name, value in given.items()}
    return Settings.of(BROKER_SETTINGS, {"listeners": "SSL://127.0.0.1:0", **named})


def shown(context: ssl.SSLContext) -> int:
    """The serial number of the certificate that a server with `context` shows."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    trusting = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    trusting.load_verify_locations(cadata=AUTHORITY.pem())
    client = trusting.wrap_bio(to_client, to_server, server_hostname="127.0.0.1")
    server = context.wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server, client):
        try:
            side.do_handshake()
        except ssl.SSLWantReadError:
            continue
    certificate = client.getpeercert()
    assert certificate is not None
    return int(str(certificate["serialNumber"]), 16)


def as_pem(path: Path, one: Certificate) -> dict[str, object]:
    return {"ssl_keystore_location": one.write(path)}


def as_windows_pem(path: Path, one: Certificate) -> dict[str, object]:
    path.write_bytes(b"\xef\xbb\xbfBag Attributes\r\n" + one.pem().replace("\n", "\r\n").encode())
    return {"ssl_keystore_location": path, "ssl_keystore_type": "pem"}


def as_pkcs12(path: Path, one: Certificate) -> dict[str, object]:
    path.write_bytes(one.pkcs12("secret"))
    return {"ssl_keystore_location": path, "ssl_keystore_password": "secret", "ssl_keystore_type": "PKCS12"}


def as_text(path: Path, one: Certificate) -> dict[str, object]:
    key, _, chain = one.pem().partition("-----BEGIN CERTIFICATE-----")
    return {"ssl_keystore_key": key, "ssl_keystore_certificate_chain": f"-----BEGIN CERTIFICATE-----{chain}"}


@pytest.mark.parametrize("store", [as_pem, as_windows_pem, as_pkcs12, as_text])
def test_certificate_is_shown_whichever_way_it_is_stored(store: Callable[[Path, Certificate], dict[str, object]], tmp_path: Path) -> None:
    one = AUTHORITY.issue()

    context, _ = listener_context(settings(**store(tmp_path / "store", one)), "SSL")

    assert shown(context) == one.certificate.serial_number


@pytest.mark.parametrize(
    ("content", "given", "sentence"),
    [
        (b"\xfe\xed\xfe\xed\0\0\0\2", {}, "keytool -importkeystore"),
        (AUTHORITY.issue().pkcs12("secret"), {"ssl_keystore_password": "wrong"}, "the password is incorrect"),
        (AUTHORITY.pem().encode(), {}, "has no private key"),
        (b"hello", {}, "neither a PEM nor a PKCS12 file"),
        (AUTHORITY.issue().pem().encode(), {"ssl_enabled_protocols": "TLSv1"}, "choose from TLSv1.2, TLSv1.3"),
        (None, {}, "cannot be read: no such file"),
    ],
    ids=["JKS", "wrong password", "no key", "not a store", "old protocol", "missing"],
)
def test_store_that_cannot_be_used_is_refused_with_what_to_do(
    content: bytes | None, given: dict[str, object], sentence: str, tmp_path: Path
) -> None:
    path = tmp_path / "store"
    if content is not None:
        path.write_bytes(content)

    with pytest.raises(SettingError, match=sentence) as refusal:
        listener_context(settings(ssl_keystore_location=path, **given), "SSL")

    assert "wrong" not in str(refusal.value)


def test_listener_offers_only_what_is_safe_when_nothing_else_is_set(tmp_path: Path) -> None:
    context, _ = listener_context(settings(ssl_keystore_location=AUTHORITY.issue().write(tmp_path / "store")), "SSL")

    offered = context.get_ciphers()
    assert (context.minimum_version, context.maximum_version) == (ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3)
    assert min(int(cipher["strength_bits"]) for cipher in offered) >= 128
    # Each connection has keys of its own, which that of the certificate does not tell later.
    assert {cipher["kea"] for cipher in offered} <= {"kx-any", "kx-ecdhe", "kx-dhe"}


def test_listener_without_a_certificate_is_refused() -> None:
    with pytest.raises(SettingError, match=r"set ssl.keystore.location"):
        listener_context(settings(), "SSL")


def test_node_trusts_what_its_truststore_has(tmp_path: Path) -> None:
    context, _ = dialling_context(settings(ssl_truststore_location=AUTHORITY.write(tmp_path / "trusted")), "SSL")

    assert [one["serialNumber"] for one in context.get_ca_certs()] == [f"{AUTHORITY.certificate.serial_number:040X}"]


def test_renewed_certificate_is_shown_without_a_restart(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    path, clock = tmp_path / "store", ManualClock()
    first, second = AUTHORITY.issue(), AUTHORITY.issue()
    given = settings(ssl_keystore_location=first.write(path))
    contexts = TlsContexts(lambda: given, clock)
    seen = [shown(contexts.context_of("SSL"))]
    for content in ("half a file", second.pem()):
        path.write_text(content)
        os.utime(path, ns=(clock.monotonic_ms(), clock.monotonic_ms()))
        clock.advance(LOOKED_AT_INTERVAL_MS)
        seen.append(shown(contexts.context_of("SSL")))

    assert seen == [first.certificate.serial_number, first.certificate.serial_number, second.certificate.serial_number]
    assert [record.message for record in caplog.records] == ["renewed certificate cannot be used; keeping the old one"]
