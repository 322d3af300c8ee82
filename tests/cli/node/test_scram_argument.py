"""`--add-scram`, in the forms of Kafka's script."""

from __future__ import annotations

import base64

import pytest

from odradek.base.errors import Misuse
from odradek.cli.storage.scram_argument import scram_record
from odradek.security.sasl.scram_credential import credential_of, salted

SALT = b"a salt for everybody"
SALT_TEXT = base64.b64encode(SALT).decode()


def test_password_and_its_salted_form_come_to_the_same() -> None:
    hashed = salted("SCRAM-SHA-512", "alice-secret", SALT, 8192)
    expected = credential_of("SCRAM-SHA-512", hashed, SALT, 8192)
    texts = (
        f'SCRAM-SHA-512=[name=alice,password=alice-secret,salt="{SALT_TEXT}",iterations=8192]',
        f'SCRAM-SHA-512=[name="alice",iterations=8192,salt="{SALT_TEXT}",saltedpassword="{base64.b64encode(hashed).decode()}"]',
    )

    for text in texts:
        record = scram_record(text, lambda size: b"")
        assert (record.name, record.mechanism, record.stored_key, record.server_key) == (
            "alice",
            2,
            expected.stored_key,
            expected.server_key,
        )


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        ("SCRAM-SHA-1=[name=a,password=secret]", "SCRAM-SHA-256, SCRAM-SHA-512"),
        ("SCRAM-SHA-256=name=a,password=secret", "MECHANISM="),
        ("SCRAM-SHA-256=[password=secret]", "name= is missing"),
        ("SCRAM-SHA-256=[name=a]", "password= or saltedpassword="),
        ("SCRAM-SHA-256=[name=a,password=secret,iterations=5]", "from 4096 to 16384"),
        ("SCRAM-SHA-256=[name=a,saltedpassword=c2VjcmV0]", "needs salt="),
        ("SCRAM-SHA-256=[name=a,pasword=secret]", "options are"),
    ],
)
def test_argument_that_cannot_be_used_is_refused_without_its_password(text: str, sentence: str) -> None:
    with pytest.raises(Misuse, match=sentence) as refusal:
        scram_record(text, lambda size: bytes(size))

    assert "secret" not in str(refusal.value)
