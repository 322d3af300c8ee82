"""Principals made of certificates, as Java and Kafka make them."""

from __future__ import annotations

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from odradek.base.errors import Misuse, ProtocolViolation
from odradek.security.certificate_subject import certificate_subject
from odradek.security.principal_mapping import PrincipalMapping
from tests.support.certificates import Authority

Part = x509.RelativeDistinguishedName


def part(*attributes: tuple[x509.ObjectIdentifier, str]) -> Part:
    return Part([x509.NameAttribute(name, value) for name, value in attributes])


# What `X500Principal.getName()` of Java 21 prints for the same certificates.
BY_JAVA = [
    (
        [part((NameOID.COUNTRY_NAME, "AT")), part((NameOID.ORGANIZATION_NAME, 'Odd, Ltd. + "Sons"')), part((NameOID.COMMON_NAME, "anna"))],
        r"CN=anna,O=Odd\, Ltd. \+ \"Sons\",C=AT",
    ),
    (
        [part((NameOID.DOMAIN_COMPONENT, "org")), part((NameOID.USER_ID, "anna")), part((NameOID.EMAIL_ADDRESS, "anna@example.org"))],
        "1.2.840.113549.1.9.1=#1610616e6e61406578616d706c652e6f7267,UID=anna,DC=org",
    ),
    (
        [
            part((NameOID.ORGANIZATIONAL_UNIT_NAME, "shop"), (NameOID.COMMON_NAME, " Bärbel #1 ")),
            part((NameOID.STATE_OR_PROVINCE_NAME, "#x=<y>;\\")),
            part((NameOID.STREET_ADDRESS, "a/b")),
            part((NameOID.TITLE, "Dr")),
        ],
        "2.5.4.12=#0c024472,STREET=a/b,ST=\\#x\\=\\<y\\>\\;\\\\,OU=shop+CN=\\ Bärbel \\#1\\ ",
    ),
]


@pytest.mark.parametrize(("parts", "text"), BY_JAVA)
def test_subject_is_the_text_that_java_has(parts: list[Part], text: str) -> None:
    certificate = Authority().issue(x509.Name(parts)).certificate.public_bytes(Encoding.DER)

    assert certificate_subject(certificate) == text


@pytest.mark.parametrize("data", [b"", b"\x30\x82", b"\x30\x03\x02\x01\x05", b"\xff" * 40])
def test_what_is_no_certificate_is_refused(data: bytes) -> None:
    with pytest.raises(ProtocolViolation, match="cannot be read"):
        certificate_subject(data)


@pytest.mark.parametrize(
    ("rules", "name"),
    [
        ("DEFAULT", "CN=Anna,OU=shop,O=Odd"),
        (r"RULE:^CN=(.*?),OU=(.*?),.*$/$1@$2/", "Anna@shop"),
        (r"RULE:^CN=(.*?),.*$/$1/L", "anna"),
        (r"RULE:^CN=nobody$/x/, RULE:^.*O=(.*)$/$1-$7/U, DEFAULT", "ODD-$7"),
        (r"RULE:^CN=nobody$/x/", None),
    ],
)
def test_first_rule_about_the_whole_subject_gives_the_name(rules: str, name: str | None) -> None:
    assert PrincipalMapping(rules).name_of("CN=Anna,OU=shop,O=Odd") == name


@pytest.mark.parametrize("rules", ["RULE:a/b", "DEFAULT,SOMETHING", "RULE:(/x/", "RULE:a/b/Q"])
def test_rules_that_cannot_be_read_are_refused(rules: str) -> None:
    with pytest.raises(Misuse):
        PrincipalMapping(rules)


def test_rules_have_the_escapes_and_character_classes_of_java():
    mapping = PrincipalMapping(r"RULE:^CN=(\w+),OU=(\w+)$/$2\/$1\$1/")

    assert mapping.name_of("CN=anna,OU=sales") == "sales/anna$1"
    assert mapping.name_of("CN=zoë,OU=sales") is None
