"""Which OAUTHBEARER tokens a listener accepts, and which configurations stop the start."""

import time

import pytest
from joserfc import jws, jwt

from odradek.base.clock import ManualClock
from odradek.base.errors import SettingError
from odradek.broker.authentication import token_keys
from odradek.broker.authentication.login_rules import ListenerLogins
from odradek.config.broker.own_settings import OWN_SETTINGS
from odradek.config.broker.security_support import SIGNED_TOKEN_HANDLERS, UNSIGNED_TOKEN_HANDLER
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.security.sasl.exchange import Accepted
from tests.broker.authentication.test_signed_tokens import key, publish
from tests.security.sasl.test_bearer import first, token

OWN = "listener.name.clients.oauthbearer."
JAAS = {f"{OWN}sasl.jaas.config": 'OAuthBearerLoginModule required unsecuredLoginStringClaim_sub="x";'}
KEY = key("provider")
CLAIMS = {"sub": "anna", "iss": "provider", "exp": int(time.time()) + 86_400}


def listener(given):
    """Return a function that tells whether the listener accepts a token."""
    common = {"listener.security.protocol.map": "CLIENTS:SASL_PLAINTEXT", "sasl.enabled.mechanisms": "OAUTHBEARER"}
    settings = Settings.of({**BROKER_SETTINGS, **OWN_SETTINGS}, common | given)
    rules = ListenerLogins(
        lambda: settings, lambda *_: None, lambda *_: None, ManualClock(), lambda work: work(), lambda *_: None
    ).rules_of("CLIENTS")
    return lambda text: isinstance(rules.mechanisms["OAUTHBEARER"]().step(first(text), int(time.time() * 1000)), Accepted)


def signed(header=None, **claims):
    registry = jws.JWSRegistry(strict_check_header=False)
    return jwt.encode({"alg": "ES256", "kid": KEY.kid, **(header or {})}, CLAIMS | claims, KEY, registry=registry)


def provider(url):
    return {"sasl.oauthbearer.jwks.endpoint.url": url, "sasl.oauthbearer.expected.issuer": "provider"}


@pytest.fixture
def keys(tmp_path):
    return publish(tmp_path / "keys.json", KEY)


@pytest.mark.parametrize("prefix", ["", "listener.name.clients.", OWN])
def test_keys_issuer_and_audience_apply_under_every_prefix(keys, prefix):
    given = {"jwks.endpoint.url": keys, "expected.issuer": "provider", "expected.audience": "kafka"}
    accepts = listener(JAAS | {f"{prefix}sasl.oauthbearer.{name}": text for name, text in given.items()})

    assert accepts(signed(iss="provider", aud="kafka"))
    assert not accepts(signed(iss="provider", aud="payroll"))
    assert not accepts(signed(iss="other", aud="kafka"))
    assert not accepts(token(CLAIMS | {"iss": "provider", "aud": "kafka"}))


@pytest.mark.parametrize("name", ["admin", "node"])
def test_token_cannot_name_a_built_in_user(keys, tmp_path, name):
    given = provider(keys)
    with_built_in_users = listener(given | {"odradek.cluster.secret.folder": str(tmp_path)})

    assert with_built_in_users(signed())
    assert not with_built_in_users(signed(sub=name))
    assert listener(given)(signed(sub=name))


def test_token_with_an_audience_is_rejected_if_none_is_expected(keys):
    accepts = listener(provider(keys))

    assert accepts(signed())
    assert not accepts(signed(aud="payroll"))


def test_any_audience_is_accepted_if_that_is_allowed_and_none_is_expected(keys):
    given = provider(keys) | {f"{OWN}sasl.oauthbearer.allow.unverified.audience": "true"}

    assert listener(given)(signed(aud="payroll"))
    assert not listener(given | {"sasl.oauthbearer.expected.audience": "kafka"})(signed(aud="payroll"))


def test_missing_audience_warns_unless_it_is_allowed_or_forbidden(keys, caplog):
    opt_out, expected = f"{OWN}sasl.oauthbearer.allow.unverified.audience", "sasl.oauthbearer.expected.audience"

    listener(provider(keys) | {opt_out: "true"})
    listener(provider(keys))
    with pytest.raises(SettingError, match=f"but no {expected}"):
        listener(provider(keys) | {opt_out: "false"})

    assert [getattr(record, "missing", None) for record in caplog.records].count(expected) == 1


def test_missing_issuer_stops_the_start_unless_any_issuer_is_allowed(keys):
    """A provider can sign the tokens of all its tenants with the same keys."""
    given = {"sasl.oauthbearer.expected.audience": "kafka", "sasl.oauthbearer.jwks.endpoint.url": keys}

    with pytest.raises(SettingError, match=r"set sasl\.oauthbearer\.expected\.issuer"):
        listener(given)
    accepts = listener(given | {f"{OWN}sasl.oauthbearer.allow.unverified.issuer": "true"})

    assert accepts(signed(iss="another tenant", aud="kafka"))


def test_private_header_fields_and_certificate_chains_are_accepted(keys):
    accepts = listener(provider(keys))

    assert accepts(signed({"cat": "example", "x5c": ["A" * 3000]}))
    assert not accepts(signed({"cat": "example"})[:-8] + "AAAAAAAA")


def test_malformed_tokens_are_rejected_without_an_exception(keys):
    for accepts in (listener(provider(keys)), listener(JAAS)):
        for text in ("WyJhbGciXQ.e30.AAAA", "W1tb" * 5000 + ".e30.", token(CLAIMS | {"exp": float("nan")}), signed(aud=[{}], exp=1e308)):
            assert not accepts(text)


def test_unsigned_tokens_need_a_jaas_entry():
    assert listener(JAAS)(token(CLAIMS))
    with pytest.raises(SettingError, match="cannot verify"):
        listener({})


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({f"{OWN}sasl.server.callback.handler.class": SIGNED_TOKEN_HANDLERS[0]}, "cannot verify"),
        ({"sasl.oauthbearer.expected.issuer": "provider"}, "cannot verify"),
        ({f"{OWN}sasl.oauthbearer.expected.audience": "kafka"}, "cannot verify"),
        ({f"{OWN}sasl.server.callback.handler.class": UNSIGNED_TOKEN_HANDLER, "sasl.oauthbearer.jwks.endpoint.url": "x"}, "has both"),
        ({f"{OWN}sasl.jaas.config": 'OAuthBearerLoginModule required oauth.jwks.endpoint.uri="x";'}, "option oauth.jwks.endpoint.uri"),
        ({f"{OWN}sasl.jaas.config": "com.example.OAuthBearerLoginModule required;"}, "login module com.example"),
    ],
)
def test_configuration_that_would_not_verify_signatures_stops_the_start(given, message):
    with pytest.raises(SettingError, match=message):
        listener(JAAS | given)


@pytest.mark.parametrize(
    "given",
    [
        {"sasl.jaas.config": 'PlainLoginModule required user_anna="secret";'},
        {"listener.name.clients.sasl.jaas.config": "ScramLoginModule required;"},
        {f"{OWN}sasl.jaas.config": 'PlainLoginModule required user_anna="secret";'},
        {"sasl.jaas.config": "OAuthBearerLoginModule required;"},
    ],
)
def test_jaas_entry_of_another_mechanism_or_for_all_listeners_does_not_enable_unsigned_tokens(given):
    with pytest.raises(SettingError, match="cannot verify"):
        listener(given)


@pytest.mark.parametrize(
    ("url", "warning_count"),
    [
        ("http://idp.example/keys", 1),
        ("HTTP://idp.example/keys", 1),
        ("ftp://idp.example/keys", 1),
        ("https://idp.example/keys", 0),
        ("http://127.0.0.1:8080/keys", 0),
        ("http://localhost/keys", 0),
        ("http://[::1]/keys", 0),
        ("file:///keys.json", 0),
    ],
)
def test_keys_that_cross_the_network_without_tls_cause_a_warning(keys, url, warning_count, monkeypatch, caplog):
    fetched = token_keys._fetched(keys)
    monkeypatch.setattr(token_keys, "_fetched", lambda url: fetched)

    assert listener(provider(url))(signed())

    warnings = [record for record in caplog.records if record.message == "the JWKS is fetched without TLS"]
    assert ["https:" in record.help for record in warnings] == [True] * warning_count
