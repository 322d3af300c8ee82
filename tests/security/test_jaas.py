"""Java's notation for logins."""

from __future__ import annotations

import pytest

from odradek.base.errors import Misuse
from odradek.security.jaas import LoginModule, parse_login_module


@pytest.mark.parametrize(
    ("text", "options"),
    [
        ('a.b.PlainLoginModule required user_anna="x";', {"user_anna": "x"}),
        (' a.b.PlainLoginModule  REQUIRED\n  username=bob\n  password="a \\"b\\" \\\\;" ; ', {"username": "bob", "password": 'a "b" \\;'}),
        ("PlainLoginModule required user_anna='=,';", {"user_anna": "=,"}),
        ("PlainLoginModule required;", {}),
        ('PlainLoginModule required "user_anna@example.com"="x" \'user_b c\'=y;', {"user_anna@example.com": "x", "user_b c": "y"}),
        ('/* a */ PlainLoginModule required // b="1"\n c=d/* e="2" */ f="//g"; // h', {"c": "d", "f": "//g"}),
        (r'PlainLoginModule required password="a\tb\101\q";', {"password": "a\tbAq"}),
    ],
)
def test_login_module_is_read_as_java_reads_it(text: str, options: dict[str, str]) -> None:
    module = parse_login_module(text)

    assert (module.name, module.options) == ("PlainLoginModule", options)


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ('user_anna="secret"', "it must start with a login module"),
        ('PlainLoginModule required user_anna="secret"', "after user_anna"),
        ('PlainLoginModule required user_anna="secret', "cannot be parsed"),
    ],
)
def test_refusal_says_where_it_cannot_read_and_no_password(text: str, sentence: str) -> None:
    with pytest.raises(Misuse, match=sentence) as refusal:
        parse_login_module(text)

    assert "secret" not in str(refusal.value)
    assert "secret" not in repr(LoginModule("PlainLoginModule", {"user_anna": "secret"}))
