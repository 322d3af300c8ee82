"""Which certificates nodes and clients trust, the forms that the stores may have, and principal mapping per listener."""

import ssl
from contextlib import suppress

import pytest
from cryptography.hazmat.primitives.serialization import Encoding

from odradek.base.errors import Misuse, SettingError
from odradek.broker.authentication.tls_contexts import dialling_context, listener_context, principal_source
from odradek.client.connection.secure_connector import credentials
from odradek.config.client.security_settings import SECURITY_SETTINGS
from odradek.config.settings import Settings
from odradek.net.client_tls import tls_context
from tests.broker.authentication.test_tls_contexts import AUTHORITY, as_text, settings
from tests.support.certificates import Authority

OWN = AUTHORITY.issue("anna")
INLINE = as_text(None, OWN)


def client_settings(**given):
    return Settings.of({row.name: row for row in SECURITY_SETTINGS}, {name.replace("_", "."): text for name, text in given.items()})


def of_client(**given):
    return tls_context(client_settings(**given))


def of_node(**given):
    return dialling_context(settings(**given), "SSL")[0]


def handshake(client_context, **server_settings):
    """Return the negotiated TLS version. Raises SSLError if either side rejects the other."""
    to_server, to_client = ssl.MemoryBIO(), ssl.MemoryBIO()
    client = client_context.wrap_bio(to_client, to_server, server_hostname="127.0.0.1")
    server = listener_context(settings(**INLINE | server_settings), "SSL")[0].wrap_bio(to_server, to_client, server_side=True)
    for side in (client, server) * 3:
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    return server.version()


@pytest.mark.parametrize("connecting", [of_client, of_node])
def test_truststore_replaces_the_system_cas(connecting, tmp_path, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", AUTHORITY.write(tmp_path / "system.pem"))

    assert handshake(connecting())
    for store in (
        {"ssl_truststore_location": Authority().write(tmp_path / "other.pem")},
        {"ssl_truststore_certificates": Authority().pem()},
    ):
        with pytest.raises(ssl.SSLCertVerificationError):
            handshake(connecting(**store))


@pytest.mark.parametrize("connecting", [of_client, of_node])
def test_certificate_that_is_not_self_signed_is_a_trust_anchor(connecting):
    trusted = {"ssl_truststore_certificates": OWN.certificate.public_bytes(Encoding.PEM).decode()}

    assert handshake(connecting(**trusted, **INLINE), ssl_client_auth="required", **trusted)
    with pytest.raises(ssl.SSLCertVerificationError):
        handshake(connecting(**trusted, **as_text(None, AUTHORITY.issue("bob"))), ssl_client_auth="required", **trusted)


@pytest.mark.parametrize("connecting", [of_client, of_node])
@pytest.mark.parametrize("gap", ["", " "])
def test_inline_pem_may_have_lost_its_line_breaks(connecting, gap):
    joined = {name: text.replace("\n", gap) for name, text in (INLINE | {"ssl_truststore_certificates": AUTHORITY.pem()}).items()}

    assert handshake(connecting(**joined), ssl_client_auth="required", **joined)


@pytest.mark.parametrize("connecting", [of_client, of_node])
def test_store_that_would_be_ignored_is_an_error(connecting, tmp_path):
    for given in (
        {"ssl_truststore_location": AUTHORITY.write(tmp_path / "ca.pem"), "ssl_truststore_certificates": AUTHORITY.pem()},
        {"ssl_keystore_location": OWN.write(tmp_path / "own.pem"), **INLINE},
        {"ssl_keystore_key": INLINE["ssl_keystore_key"]},
        {"ssl_truststore_certificates": ""},
    ):
        with pytest.raises((Misuse, SettingError)):
            connecting(**given)


def test_outgoing_connections_keep_to_the_configured_tls_version():
    trusted = {"ssl_truststore_certificates": AUTHORITY.pem()}

    assert handshake(of_client(ssl_enabled_protocols="TLSv1.2", **trusted)) == "TLSv1.2"
    assert handshake(of_node(ssl_protocol="TLSv1.2", **trusted)) == "TLSv1.2"


def test_principal_mapping_rules_apply_per_listener():
    given = settings(listener_name_ssl_ssl_principal_mapping_rules="RULE:^CN=(.*)$/$1/U")
    certificate = OWN.certificate.public_bytes(Encoding.DER)

    assert [principal_source(given, name)(certificate) for name in ("SSL", "OTHER")] == ["User:ANNA", "User:CN=anna"]


@pytest.mark.parametrize("options", [r"username='anna' password='a\\b';", r'username=anna /* password="x" */ password="a\\b"'])
def test_client_reads_every_form_of_jaas(options):
    assert credentials(client_settings(sasl_jaas_config=f"PlainLoginModule required {options}")) == ("anna", "a\\b")


def test_truststore_password_without_a_truststore_does_not_fall_back_to_the_system_cas():
    with pytest.raises(SettingError, match=r"needs both ssl\.truststore\.location"):
        of_node(ssl_truststore_password="secret")
    with pytest.raises(SettingError, match=r"needs both ssl\.truststore\.location"):
        listener_context(settings(**INLINE, ssl_client_auth="required", ssl_truststore_password="secret"), "SSL")


@pytest.mark.parametrize("client_auth", ["required", "requested"])
def test_client_certificates_need_a_truststore(client_auth):
    with pytest.raises(SettingError, match=r"no truststore.*set ssl\.truststore\.location"):
        listener_context(settings(**INLINE, ssl_client_auth=client_auth), "SSL")
