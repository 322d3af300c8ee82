"""Clients with tokens that an identity provider has signed; its keys are in a file."""

from __future__ import annotations

import asyncio
import json
import time
from pathlib import Path

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, OKPKey, RSAKey

from odradek.base.clock import ManualClock
from odradek.base.errors import Misuse, SettingError
from odradek.broker.authentication.login_rules import ListenerLogins
from odradek.broker.authentication.token_keys import FETCH_INTERVAL_MS_MIN, WAIT_MS_MAX, TokenKeys
from odradek.client.errors import ClientError
from odradek.client.producer.producer import Producer
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.security.sasl.bearer import BearerExchange, KeysPending, TokenRules
from odradek.security.sasl.exchange import Accepted
from odradek.security.signing_keys import SigningKeys
from tests.broker.authentication.secured_node import addresses, secured_settings
from tests.broker.authentication.test_doorkeeper import ANYTHING, Door
from tests.security.sasl.login_dialogue import authenticate, handshake
from tests.support.node_in_process import NodeInProcess


def key(name: str) -> ECKey:
    return ECKey.generate_key("P-256", {"kid": name, "use": "sig"})


def publish(path: Path, *keys: ECKey, entries=()) -> str:
    path.write_text(json.dumps({"keys": [*(key.as_dict(private=False) for key in keys), *entries]}))
    return path.as_uri()


def signed(by: ECKey, user: str = "anna") -> str:
    return jwt.encode({"alg": "ES256", "kid": by.kid}, {"sub": user, "iss": "provider", "exp": int(time.time()) + 600}, by)


def test_client_is_let_in_by_a_token_that_the_provider_has_signed(tmp_path: Path) -> None:
    known, stranger = key("known"), key("known")
    listeners = ("SASL_PLAINTEXT",)
    settings = secured_settings(listeners) | {
        "sasl.enabled.mechanisms": "OAUTHBEARER",
        "sasl.oauthbearer.jwks.endpoint.url": publish(tmp_path / "keys.json", known),
        "sasl.oauthbearer.expected.issuer": "provider",
    }

    async def send(address: str, by: ECKey, block_ms: int = 2_000) -> int | None:
        login = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "max.block.ms": block_ms}
        async with Producer(address, login, token=lambda: signed(by)) as producer:
            return (await producer.send("sent", "x", partition=0)).offset

    with NodeInProcess(settings) as node:
        address = addresses(node, listeners)["SASL_PLAINTEXT"]
        assert asyncio.run(send(address, known, block_ms=60_000)) == 0
        rotated = key("rotated")
        publish(tmp_path / "keys.json", rotated)
        assert asyncio.run(send(address, rotated, block_ms=60_000)) == 1
        with pytest.raises(ClientError, match="token"):
            asyncio.run(send(address, stranger))


def test_new_key_of_the_provider_is_fetched_when_a_token_names_it(tmp_path: Path) -> None:
    old, new, clock = key("old"), key("new"), ManualClock()
    keys = TokenKeys(publish(tmp_path / "keys.json", old), 3_600_000, clock, lambda work: work())
    publish(tmp_path / "keys.json", old, new)

    assert keys.claims_of(signed(new))["sub"] == "anna"

    newest = key("newest")
    publish(tmp_path / "keys.json", newest)
    with pytest.raises(Misuse, match="signature"):
        keys.claims_of(signed(newest))
    clock.advance(FETCH_INTERVAL_MS_MIN)
    assert keys.claims_of(signed(newest))["sub"] == "anna"


def test_start_is_refused_when_the_keys_cannot_be_had(tmp_path: Path) -> None:
    (tmp_path / "page.html").write_text("<html>")
    publish(tmp_path / "empty.json")

    for name in ("page.html", "empty.json", "absent.json"):
        with pytest.raises(SettingError, match="No keys from"):
            TokenKeys((tmp_path / name).as_uri(), 1, ManualClock(), lambda work: work())


def test_revoked_key_is_dropped_while_no_client_authenticates(tmp_path):
    revoked, timers = key("revoked"), []
    url = publish(tmp_path / "keys.json", revoked)
    given = secured_settings() | {"sasl.enabled.mechanisms": "OAUTHBEARER", "sasl.oauthbearer.jwks.endpoint.url": url}
    settings = Settings.of(BROKER_SETTINGS, given | {"sasl.oauthbearer.expected.issuer": "provider"})
    logins = ListenerLogins(lambda: settings, None, None, ManualClock(), lambda work: work(), lambda *timer: timers.append(timer))
    mechanism = logins.rules_of("SASL_PLAINTEXT").mechanisms["OAUTHBEARER"]
    message = f"n,,\x01auth=Bearer {signed(revoked)}\x01\x01".encode()
    assert isinstance(mechanism().step(message, 0), Accepted)

    publish(tmp_path / "keys.json", key("new"))
    timers[0][1]()

    assert not isinstance(mechanism().step(message, 0), Accepted)
    assert [delay_s for delay_s, _ in timers] == [3_600, 3_600]


UNUSABLE = [
    {"kty": "EC", "crv": "BP-256", "x": "AQ", "y": "AQ"},
    {"kty": "EC", "crv": "P-256", "x": "AQ", "y": "AQ"},
    {"kty": "RSA", "n": "", "e": "AQAB"},
    {"kty": "RSA"},
    {"kty": "oct", "k": "c2VjcmV0"},
    {"kty": ["RSA"], "key_ops": 5},
    {},
    None,
]


@pytest.mark.parametrize("has_new_key", [True, False])
@pytest.mark.parametrize("entries", [UNUSABLE, []])
def test_withdrawn_key_stops_working_whatever_else_the_set_has(tmp_path, entries, has_new_key):
    old, new, clock = key("old"), key("new"), ManualClock()
    keys = TokenKeys(publish(tmp_path / "keys.json", old, entries=entries), 1_000, clock, lambda work: work())
    publish(tmp_path / "keys.json", *[new] * has_new_key, entries=entries)
    clock.advance(1_000)

    with pytest.raises(Misuse, match="signature"):
        keys.claims_of(signed(old))
    if has_new_key:
        assert keys.claims_of(signed(new))["sub"] == "anna"


def test_failed_fetch_keeps_the_keys_and_is_retried_soon(tmp_path):
    old, clock = key("old"), ManualClock()
    keys = TokenKeys(publish(tmp_path / "keys.json", old), 3_600_000, clock, lambda work: work())
    (tmp_path / "keys.json").write_text('{"error": "maintenance"}')
    clock.advance(3_600_000)
    assert keys.claims_of(signed(old))["sub"] == "anna"

    publish(tmp_path / "keys.json")
    clock.advance(FETCH_INTERVAL_MS_MIN)
    with pytest.raises(Misuse, match="signature"):
        keys.claims_of(signed(old))


def test_client_waits_a_limited_time_and_a_late_fetch_restores_no_key(tmp_path):
    old, new, clock, fetches = key("old"), key("new"), ManualClock(), []
    keys = TokenKeys(publish(tmp_path / "keys.json", old), 3_600_000, clock, fetches.append)
    with pytest.raises(KeysPending):
        keys.claims_of(signed(new))
    clock.advance(WAIT_MS_MAX)
    with pytest.raises(Misuse, match="signature"):
        keys.claims_of(signed(new))
    clock.advance(FETCH_INTERVAL_MS_MIN)
    with pytest.raises(KeysPending):
        keys.claims_of(signed(new))

    publish(tmp_path / "keys.json", new)
    fetches[1]()
    publish(tmp_path / "keys.json", old)
    fetches[0]()

    assert keys.claims_of(signed(new))["sub"] == "anna"


def test_connection_waits_for_a_new_key_and_ends_when_it_is_withdrawn(tmp_path):
    new, fetches, timers = key("new"), [], []
    keys = TokenKeys(publish(tmp_path / "keys.json", key("old")), 3_600_000, ManualClock(), fetches.append)
    keys.refresh_regularly(lambda _, refresh: timers.append(refresh))
    door = Door(mechanisms={"OAUTHBEARER": lambda: BearerExchange(keys.claims_of, TokenRules())})
    publish(tmp_path / "keys.json", new)

    door.send(handshake("OAUTHBEARER"), authenticate(f"n,,\x01auth=Bearer {signed(new)}\x01\x01".encode()))
    door.later.pop()[1]()
    assert (door.connection.is_blocked, len(door.connection.outgoing)) == (True, 1)
    fetches.pop()()
    door.later.pop()[1]()
    door.send(ANYTHING)
    assert door.served.principals == ["User:anna"]

    publish(tmp_path / "keys.json")
    timers[0]()
    fetches.pop()()
    door.send(ANYTHING)
    assert door.served.principals == ["User:anna"]
    assert "withdrawn the key" in door.connection.close_reason


@pytest.mark.filterwarnings("ignore:EdDSA is deprecated")
def test_keys_and_tokens_that_other_verifiers_accept():
    rsa, edwards, first, second = RSAKey.generate_key(2048), OKPKey.generate_key("Ed25519"), key("same"), key("same")
    padded = rsa.as_dict(private=False) | {"use": "sig", "key_ops": ["verify", "encrypt"], "x5t": 5}
    padded["n"] = padded["n"].replace("-", "+").replace("_", "/") + "=="
    others = [edwards.as_dict(private=False) | {"alg": "EdDSA"}, first.as_dict(private=False), second.as_dict(private=False)]
    keys = SigningKeys({"keys": [padded, *others]})
    signers = [({"alg": "RS256"}, rsa), ({"alg": "Ed25519"}, edwards), ({"alg": "EdDSA"}, edwards)]
    signers += [({"alg": "ES256"}, second), ({"alg": "ES256", "kid": "same"}, second)]

    for header, signer in signers:
        token = jwt.encode(header, {"sub": "anna"}, signer, algorithms=[header["alg"]])
        assert keys.verify(token).claims == {"sub": "anna"}


@pytest.mark.parametrize("change", [{"use": "enc"}, {"key_ops": ["encrypt"]}, {"alg": "ES384"}, {"kid": "other"}])
def test_key_for_another_purpose_verifies_nothing(change):
    signer = key("known")
    with pytest.raises(Misuse, match="signature"):
        SigningKeys({"keys": [{**signer.as_dict(private=False), **change}]}).verify(signed(signer))
