"""SCRAM, with our client as the other side and with the example of RFC 7677."""

from __future__ import annotations

import base64

import pytest

from odradek.base.errors import ProtocolViolation
from odradek.security.sasl.exchange import Accepted, Challenge, Rejected
from odradek.security.sasl.proofs import scram
from odradek.security.sasl.scram import ScramExchange
from odradek.security.sasl.scram_credential import ScramCredential, credential_of, salted

SALT = b"salt of a user, any"


def kept(mechanism: str, password: str) -> ScramCredential:
    return credential_of(mechanism, salted(mechanism, password, SALT, 4096), SALT, 4096)


def exchange(mechanism: str, users: dict[str, ScramCredential], nonce: str = "server") -> ScramExchange:
    return ScramExchange(mechanism, users.get, nonce, b"secret of a node")


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", "SCRAM-SHA-512"])
@pytest.mark.parametrize("user", ["anna", "a=b,c", "Bärbel"])
def test_client_and_node_believe_each_other_when_both_know_the_password(mechanism: str, user: str) -> None:
    client = scram(mechanism, user, "secret")
    node = exchange(mechanism, {user: kept(mechanism, "secret")})

    challenge = node.step(next(client), 0)
    assert isinstance(challenge, Challenge)
    outcome = node.step(client.send(challenge.data), 0)

    assert isinstance(outcome, Accepted)
    assert outcome.user == user
    with pytest.raises(StopIteration):
        client.send(outcome.data)


@pytest.mark.parametrize("user", ["anna", "nobody"])
def test_wrong_password_and_unknown_user_look_the_same(user: str) -> None:
    mechanism = "SCRAM-SHA-256"
    node, client = exchange(mechanism, {"anna": kept(mechanism, "secret")}), scram(mechanism, user, "wrong")
    challenge = node.step(next(client), 0)
    assert isinstance(challenge, Challenge)

    outcome = node.step(client.send(challenge.data), 0)

    reason = "Authentication failed during authentication due to invalid credentials with SASL mechanism SCRAM-SHA-256"
    assert outcome == Rejected(reason=reason, user=user)


def test_example_of_the_standard_is_answered_as_it_stands_there() -> None:
    """RFC 7677, section 3."""
    salt = base64.b64decode("W22ZaJ0SNY7soEsUEjb6gQ==")
    credential = credential_of("SCRAM-SHA-256", salted("SCRAM-SHA-256", "pencil", salt, 4096), salt, 4096)
    node = exchange("SCRAM-SHA-256", {"user": credential}, "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0")

    challenge = node.step(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO", 0)
    outcome = node.step(b"c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=", 0)

    assert challenge == Challenge(b"r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096")
    assert outcome == Accepted(user="user", data=b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=", is_outdated=outcome.is_outdated)


@pytest.mark.parametrize("message", [b"", b"p=tls-unique,,n=anna,r=x", b"n,,n=,r=x", b"n,a=bob,n=anna,r=x", b"n,,n=anna,r="])
def test_message_that_breaks_the_rules_is_refused(message: bytes) -> None:
    assert isinstance(exchange("SCRAM-SHA-256", {}).step(message, 0), Rejected)


def test_server_has_to_know_the_password_too() -> None:
    client = scram("SCRAM-SHA-256", "anna", "secret")
    next(client)
    with pytest.raises(ProtocolViolation):
        client.send(b"r=another,s=c2FsdA==,i=4096")
