"""PLAIN for SCRAM users."""

from concurrent.futures import Future

import pytest

from odradek.base.clock import ManualClock
from odradek.broker.authentication.login_rules import ListenerLogins
from odradek.config.broker.own_settings import OWN_SETTINGS
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.security.sasl import stored_passwords
from odradek.security.sasl.exchange import Accepted, Postponed, Rejected
from odradek.security.sasl.plain import PlainExchange
from odradek.security.sasl.scram_credential import credential_of, salted
from odradek.security.sasl.stored_passwords import StoredPasswords
from tests.support.polling import wait_until

ANNA = "\0anna\0pä ss".encode()


class Users:
    """The SCRAM users, and a pool that hashes only when the test calls `work`."""

    def __init__(self, mechanism="SCRAM-SHA-512"):
        self.jobs = []
        self.set_password("pä ss", mechanism)
        self.stored = StoredPasswords(self.find, self, b"key")

    def set_password(self, password, mechanism="SCRAM-SHA-512"):
        self.credentials = {(mechanism, "anna"): credential_of(mechanism, salted(mechanism, password, b"salt", 4096), b"salt", 4096)}

    def find(self, mechanism, user):
        return self.credentials.get((mechanism, user))

    def submit(self, function, *arguments):
        self.jobs.append((future := Future(), function, arguments))
        return future

    def work(self):
        while self.jobs:
            future, function, arguments = self.jobs.pop()
            future.set_result(function(*arguments))

    def steps(self, message, meanwhile=lambda: None):
        exchange = PlainExchange({}, self.stored)
        steps = [type(exchange.step(message, 0))]
        while steps[-1] is Postponed:
            self.work()
            meanwhile()
            steps.append(type(exchange.step(message, 0)))
        return steps


@pytest.mark.parametrize("mechanism", ["SCRAM-SHA-256", "SCRAM-SHA-512"])
def test_password_is_hashed_once_and_ends_with_its_user(mechanism):
    users = Users(mechanism)

    assert (users.steps(ANNA), users.steps(ANNA)) == ([Postponed, Accepted], [Accepted])
    users.credentials = {}
    assert users.steps(ANNA) == [Postponed, Rejected]


@pytest.mark.parametrize("message", [b"\0anna\0wrong", "\0unknown\0pä ss".encode(), b"admin" + ANNA])
def test_wrong_login_is_rejected_only_after_hashing(message):
    assert Users().steps(message) == [Postponed, Rejected]


def test_password_that_changes_during_its_check_is_rejected():
    users = Users()

    assert users.steps(ANNA, lambda: users.set_password("new")) == [Postponed, Postponed, Rejected]


def test_login_waits_when_too_many_hashes_are_pending(monkeypatch):
    monkeypatch.setattr(stored_passwords, "PENDING_MAX", 2)
    users = Users()

    assert [users.stored.check("anna", password)() for password in "abc"] == [None] * 3
    assert len(users.jobs) == 2
    assert users.steps(ANNA) == [Postponed, Postponed, Accepted]


@pytest.mark.parametrize(
    ("listener", "is_enabled", "expected"),
    [("TLS", "true", Accepted), ("TLS", "false", Rejected), ("CLEAR", "true", Rejected), ("CONTROLLER", "true", Rejected)],
)
def test_only_client_listeners_with_tls_accept_scram_users(listener, is_enabled, expected):
    given = {
        "listeners": "TLS://localhost:1,CLEAR://localhost:2,CONTROLLER://localhost:3",
        "listener.security.protocol.map": "TLS:SASL_SSL,CLEAR:SASL_PLAINTEXT,CONTROLLER:SASL_SSL",
        "controller.listener.names": "CONTROLLER",
        "sasl.enabled.mechanisms": "PLAIN",
        f"listener.name.{listener.lower()}.plain.sasl.jaas.config": 'PlainLoginModule required user_node="secret";',
        "odradek.sasl.plain.accepts.scram.users": is_enabled,
    }
    settings = Settings.of({**BROKER_SETTINGS, **OWN_SETTINGS}, given)
    exchange = ListenerLogins(lambda: settings, Users().find, None, ManualClock(), None, None).rules_of(listener).mechanisms["PLAIN"]()

    assert wait_until(lambda: type(exchange.step(ANNA, 0)), accept=lambda step: step is not Postponed) is expected
