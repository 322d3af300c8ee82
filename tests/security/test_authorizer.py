"""What entries allow: the table that Apache Kafka has answered, and a walk through all entries beside the one that looks them up."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import pytest
from hypothesis import given
from hypothesis import strategies as st

from odradek.base.errors import Misuse
from odradek.security.acl import Acl, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.authorizer import Authorizer, Reason, Verdict, super_users_of
from odradek.security.host import host_text, network_of
from tests.security.authorizer_table import OPERATIONS, TABLE, with_our_answers

HOST: Final = "10.0.0.1"
MATCHING_HOSTS: Final = (HOST, "*", "10.0.0.0/8", "10.0.0.9/24", "010.0.0.1/32", "0.0.0.0/0")
NAMES: Final = st.text("ab*", min_size=1, max_size=3)
PRINCIPALS: Final = ("User:x", "User:y")
ENTRIES: Final = st.builds(
    Acl,
    resource=st.sampled_from((ResourceKind.TOPIC, ResourceKind.GROUP)),
    name=NAMES,
    pattern=st.sampled_from((PatternType.LITERAL, PatternType.PREFIXED)),
    principal=st.sampled_from((*PRINCIPALS, "User:*")),
    host=st.sampled_from((*MATCHING_HOSTS, "10.0.0.2", "10.0.0.2/31", "::/0", "10.0.0.1/33")),
    operation=st.sampled_from((AclOperation.ALL, *OPERATIONS)),
    permission=st.sampled_from((Permission.ALLOW, Permission.DENY)),
)
DESCRIBE_TOO: Final = (AclOperation.READ, AclOperation.WRITE, AclOperation.DELETE, AclOperation.ALTER)


def reading(name: str, **others: object) -> Acl:
    given = {"resource": ResourceKind.TOPIC, "principal": "User:x", "operation": AclOperation.READ, **others}
    return Acl(name=name, **given)  # type: ignore[arg-type]  # Each test names fields of Acl.


def walk(entries: Sequence[Acl], principal: str, operation: AclOperation, name: str) -> tuple[bool, Reason, set[Acl]]:
    """The verdict on a topic, and which entries may be told as its reason."""
    concerning = [
        one
        for one in entries
        if one.resource is ResourceKind.TOPIC
        and (name.startswith(one.name) if one.pattern is PatternType.PREFIXED else one.name in (name, "*"))
    ]
    own = [one for one in concerning if one.principal in (principal, "User:*") and one.host in MATCHING_HOSTS]
    exact = [one for one in own if one.operation in (operation, AclOperation.ALL)]
    implied = [
        one
        for one in own
        if (operation is AclOperation.DESCRIBE and one.operation in DESCRIBE_TOO)
        or (operation is AclOperation.DESCRIBE_CONFIGS and one.operation is AclOperation.ALTER_CONFIGS)
    ]
    denying = {one for one in exact if one.permission is Permission.DENY}
    allowing = {one for one in exact + implied if one.permission is Permission.ALLOW}
    if denying or allowing:
        return not denying, Reason.ENTRY, denying or allowing
    return False, Reason.NONE_ALLOWS if concerning else Reason.NO_ENTRY, set()


def test_authorizer_answers_the_table_as_apache_kafka_does() -> None:
    table = TABLE.read_text()

    assert with_our_answers(table) == table


@given(
    st.lists(ENTRIES, max_size=12, unique=True),
    st.sets(st.integers(0, 11)),
    st.sampled_from(PRINCIPALS),
    st.sampled_from(OPERATIONS),
    NAMES,
)
def test_authorizer_decides_as_a_walk_through_all_entries_when_some_were_removed(
    entries: list[Acl], removed: set[int], principal: str, operation: AclOperation, name: str
) -> None:
    authorizer = Authorizer(entries)
    for number in removed:
        if number < len(entries):
            authorizer.remove(entries[number])
    left = [one for number, one in enumerate(entries) if number not in removed]

    verdict = authorizer.verdict(principal, HOST, operation, ResourceKind.TOPIC, name)

    is_allowed, reason, deciding = walk(left, principal, operation, name)
    assert (verdict.is_allowed, verdict.reason) == (is_allowed, reason)
    assert (verdict.entry in deciding) if deciding else (verdict.entry is None)


def test_authorizer_tells_the_entry_that_names_the_resource_most_exactly_when_several_allow() -> None:
    everything, prefix, longer, exact = (
        reading("*"),
        reading("o", pattern=PatternType.PREFIXED),
        reading("ord", pattern=PatternType.PREFIXED),
        reading("orders"),
    )
    authorizer = Authorizer([everything, prefix, exact, longer])
    told = []
    for one in (exact, longer, prefix, everything):
        told.append(authorizer.verdict("User:x", HOST, AclOperation.READ, ResourceKind.TOPIC, "orders"))
        authorizer.remove(one)

    assert told == [Verdict(True, Reason.ENTRY, one) for one in (exact, longer, prefix, everything)]


def test_authorizer_tells_what_is_denied_more_widely_when_nothing_is_left_of_a_type() -> None:
    denied = reading("ord", pattern=PatternType.PREFIXED, permission=Permission.DENY)
    authorizer = Authorizer([reading("orders"), denied])

    assert authorizer.verdict_on_any("User:x", HOST, AclOperation.READ, ResourceKind.TOPIC) == Verdict(False, Reason.ENTRY, denied)


def test_authorizer_looks_at_few_entries_when_there_are_ten_thousand() -> None:
    class CountedName(str):
        """Counts how often it is compared or cut, which is what a walk through all entries would do ten thousand times."""

        looks = 0

        def __getitem__(self, key: object) -> str:
            CountedName.looks += 1
            return super().__getitem__(key)  # type: ignore[index]

        def startswith(self, *given: object) -> bool:
            CountedName.looks += 1
            return super().startswith(*given)  # type: ignore[arg-type]

        def __eq__(self, other: object) -> bool:
            CountedName.looks += 1
            return super().__eq__(other)

        __hash__ = str.__hash__

    patterns = (PatternType.LITERAL, PatternType.PREFIXED)
    authorizer = Authorizer(reading(f"topic-{number:05}", pattern=pattern) for number in range(5_000) for pattern in patterns)

    verdict = authorizer.verdict("User:x", HOST, AclOperation.READ, ResourceKind.TOPIC, CountedName("topic-04999-x"))

    assert verdict == Verdict(True, Reason.ENTRY, reading("topic-04999", pattern=PatternType.PREFIXED))
    assert CountedName.looks < 10


def test_super_users_are_refused_when_one_has_no_type() -> None:
    with pytest.raises(Misuse, match="such as User:anna"):
        super_users_of("User:root; anna")


@pytest.mark.parametrize(
    ("address", "text"),
    [("10.0.0.1", "10.0.0.1"), ("::1", "0:0:0:0:0:0:0:1"), ("FE80::A%eth0", "fe80:0:0:0:0:0:0:a%eth0"), ("::ffff:10.0.0.1", "10.0.0.1")],
)
def test_address_is_written_as_java_prints_it(address: str, text: str) -> None:
    assert host_text(address) == text


def test_address_is_refused_when_it_is_a_name() -> None:
    with pytest.raises(Misuse, match="'localhost' is not an IP address"):
        host_text("localhost")


@pytest.mark.parametrize("spelling", ["[::1]/128", "::00001/+64", "[::1%1]/0008", "::0.0.0.01/128"])
def test_every_spelling_of_a_range_that_kafka_stores_is_enforced(spelling: str) -> None:
    authorizer = Authorizer([reading("a", host=spelling)])

    verdicts = [authorizer.verdict("User:x", host_text(host), AclOperation.READ, ResourceKind.TOPIC, "a") for host in ("::1", "fe80::1")]

    assert [verdict.is_allowed for verdict in verdicts] == [True, False]


@pytest.mark.parametrize("spelling", ["::ffff:127.0.0.0/104", "[::1/64", "10.0.0.0/008", "10.0.0.0/+8", "::1/129"])
def test_range_that_kafka_rejects_is_invalid(spelling: str) -> None:
    assert network_of(spelling) is None


def test_cidr_range_applies_until_its_last_acl_is_removed() -> None:
    """KIP-1276."""
    first, second = (reading(name, host="2001:db8::/32") for name in "ab")
    authorizer = Authorizer([first, second])

    def is_allowed(address):
        return authorizer.verdict("User:x", host_text(address), AclOperation.READ, ResourceKind.TOPIC, "b").is_allowed

    authorizer.remove(first)
    assert [is_allowed(address) for address in ("2001:db8::7", "2001:db9::7", "32.1.13.184")] == [True, False, False]
    authorizer.remove(second)
    assert not is_allowed("2001:db8::7")
