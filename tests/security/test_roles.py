"""Decisions for roles and groups, and the groups in the tokens of identity providers."""

import random
from dataclasses import replace
from itertools import product

import pytest

from odradek.security.acl import Acl, AclOperation, PatternType, Permission, ResourceKind, principal_mistake
from odradek.security.authorizer import Authorizer
from odradek.security.role_changes import RoleMistake, deletion_filters, kept_denials, new_memberships, new_role
from odradek.security.roles import UNKNOWN_GROUPS, Memberships, existence, is_membership, membership
from odradek.security.sasl.token_groups import groups_in
from odradek.security.service_authorizer import ServiceAuthorizer
from tests.sampling import random_seed

READ, WRITE, ALL, TOPIC = AclOperation.READ, AclOperation.WRITE, AclOperation.ALL, ResourceKind.TOPIC
USERS, GROUPS, ROLES = ["User:ann", "User:ben", "User:*"], ["Group:x", "Group:y"], ["Role:a", "Role:b", "Role:c"]
TOPICS = ["pay", "payroll", "orders"]
OPERATIONS = [READ, WRITE, AclOperation.DESCRIBE]


def acl(principal, name, operation=READ, permission=Permission.ALLOW):
    pattern = PatternType.PREFIXED if name != "*" and name.endswith("*") else PatternType.LITERAL
    name = name.removesuffix("*") or "*"
    return Acl(resource=TOPIC, name=name, pattern=pattern, principal=principal, operation=operation, permission=permission)


def denial(principal, name, operation=READ):
    return acl(principal, name, operation, Permission.DENY)


def histories(rng, steps_count):
    """Yield an authorizer and its ACLs after each change."""
    names, permissions = [*TOPICS, "pay*", "*"], [Permission.ALLOW, Permission.ALLOW, Permission.DENY]
    rights = [acl(*fields) for fields in product([*USERS, *GROUPS, *ROLES], names, [*OPERATIONS, ALL], permissions)]
    memberships = [membership(role, member) for role in ROLES for member in (*USERS, *GROUPS, *ROLES)]
    authorizer, present = Authorizer(), {}
    for _ in range(steps_count):
        if len(present) > rng.randrange(24):
            removed = rng.choice(list(present))
            del present[removed]
            authorizer.remove(removed)
        else:
            added = rng.choice(rng.choice([rights, memberships]))
            present[added] = None
            authorizer.add(added)
        yield authorizer, list(present)


def with_roles(acls, principals):
    while more := {entry.name for entry in acls if entry.resource is ResourceKind.USER and entry.principal in principals} - principals:
        principals = principals | more
    return principals


def as_acls_of_user(acls, user, groups):
    """The ACLs that give Kafka's authorizer, which knows only users, the same decisions."""
    certain = with_roles(acls, {user, "User:*", *(f"Group:{name}" for name in groups)})
    possible = with_roles(acls, set(GROUPS)) if "*" in groups else set()
    applying = (entry for entry in acls if entry.principal in (certain | possible if entry.permission is Permission.DENY else certain))
    return [replace(entry, principal=user) for entry in applying if entry.resource is TOPIC]


def test_decisions_equal_those_for_a_user_with_the_same_acls():
    allowed_count = 0
    for authorizer, acls in histories(random.Random(random_seed()), 400):
        service = ServiceAuthorizer(acls)
        for user, groups in product(USERS[:2], map(frozenset, ["", "x", "xy", "*", "*y"])):
            plain = Authorizer(as_acls_of_user(acls, user, groups))
            for operation, topic in product(OPERATIONS, TOPICS):
                is_allowed = plain.verdict(user, "*", operation, TOPIC, topic).is_allowed
                assert authorizer.verdict(user, "*", operation, TOPIC, topic, groups).is_allowed == is_allowed, (acls, user, groups)
                assert service.allows(user, operation, TOPIC, topic, groups) == is_allowed
                allowed_count += is_allowed
            expected = plain.verdict_on_any(user, "*", WRITE, TOPIC).is_allowed
            assert authorizer.verdict_on_any(user, "*", WRITE, TOPIC, groups).is_allowed == expected
    assert allowed_count > 1_000


def test_node_that_knows_only_users_allows_no_more_unless_a_role_or_group_has_a_denial():
    for _, acls in histories(random.Random(random_seed()), 400):
        accepted = [entry for entry in acls if entry.permission is Permission.ALLOW or entry.principal in USERS]
        ours, kafka = Authorizer(accepted), Authorizer(entry for entry in accepted if entry.principal in USERS and entry.resource is TOPIC)
        for user, operation, topic in product(USERS[:2], OPERATIONS, TOPICS):
            if kafka.verdict(user, "*", operation, TOPIC, topic).is_allowed:
                assert ours.verdict(user, "*", operation, TOPIC, topic, UNKNOWN_GROUPS).is_allowed


def test_member_that_may_act_as_a_role_gains_nothing_by_it():
    acting_count = 0
    for _, acls in histories(random.Random(random_seed()), 600):
        service = ServiceAuthorizer(acls)
        for user, groups, role in product(USERS[:2], map(frozenset, ["", "x", "*y"]), ROLES):
            if role in service.principals_of(user, groups) and service.obstacle_to_acting(user, groups, role) is None:
                acting_count += 1
                for operation, topic in product(OPERATIONS, TOPICS):
                    assert service.allows(user, operation, TOPIC, topic, groups) >= service.allows(role, operation, TOPIC, topic), acls
    assert acting_count > 100


def test_no_step_of_a_roles_deletion_allows_what_was_and_stays_denied():
    for before, acls in histories(random.Random(random_seed()), 200):
        steps = [acls]
        for matching in deletion_filters("Role:a"):
            steps.append([entry for entry in steps[-1] if not matching.matches(entry)])
        *between, after = map(Authorizer, steps[1:])
        assert "Role:a" not in {entry.principal for entry in steps[-1]} | {entry.name for entry in steps[-1]}
        for user, topic in product(USERS[:2], TOPICS):
            allowed = [authorizer.verdict(user, "*", READ, TOPIC, topic).is_allowed for authorizer in (before, after, *between)]
            assert max(allowed[:2]) >= max(allowed[2:]), acls


@pytest.mark.parametrize(
    "change",
    [{"operation": ALL}, {"name": "*"}, {"pattern": PatternType.PREFIXED}, {"permission": Permission.DENY}, {"host": "10.0.0.1"}],
)
def test_only_the_exact_acl_confers_a_role(change):
    entry = replace(membership("Role:a", "User:ann"), **change)

    assert not is_membership(entry)
    assert not Authorizer([entry, acl("Role:a", "pay")]).verdict("User:ann", "10.0.0.1", READ, TOPIC, "pay").is_allowed


def test_revoked_user_keeps_the_denials_of_its_roles():
    acls = [membership("Role:a", "User:ann"), membership("Role:b", "Role:a"), denial("Role:b", "pay"), denial("Role:c", "orders")]

    assert kept_denials(acls, "User:ann") == [denial("User:ann", "pay")]


def test_invalid_roles_and_cycles_are_rejected():
    memberships = Memberships([existence("Role:a"), membership("Role:b", "Role:a")])
    for role, message in (("Role:a", "already exists"), ("Role:ann", "is a user"), ("Role:x*", "cannot be a role"), ("Role:", "cannot be")):
        with pytest.raises(RoleMistake, match=message):
            new_role(memberships, ["ann"], role, [])
    for member, message in (("Role:b", "because the role a has the role b"), ("Role:a", "its own member"), ("Role:z", "does not exist")):
        with pytest.raises(RoleMistake, match=message):
            new_memberships(memberships, "Role:a", [member])


@pytest.mark.parametrize("principal", ["Team:a", "group:a", "Role:*", "Group:*", "Role: a", "Group:a*", "Role:"])
def test_principal_that_no_client_has_is_a_mistake(principal):
    assert principal_mistake(principal)


@pytest.mark.parametrize(
    ("claims", "claim_name", "expected"),
    [
        ({"groups": ["Everyone", "finance"]}, "groups", {"Everyone", "finance"}),
        ({"groups": ["/finance", "/eu/audit"]}, "groups", {"/finance", "finance", "/eu/audit", "eu/audit"}),
        ({"realm_access": {"roles": ["audit"]}}, "realm_access.roles", {"audit"}),
        ({"https://shop.example/groups": "audit"}, "https://shop.example/groups", {"audit"}),
        ({"groups": []}, "groups", set()),
        ({"groups": "finance,temps"}, "groups", {"*", "finance,temps"}),
        ({"groups": "finance temps"}, "groups", {"*", "finance temps"}),
        ({"groups": '["temps"]'}, "groups", {"*", '["temps"]'}),
        ({"groups": ["Domain Users"]}, "groups", {"Domain Users"}),
        ({"_claim_names": {"groups": "src1"}, "_claim_sources": {"src1": {}}}, "groups", {"*"}),
        ({"hasgroups": True}, "groups", {"*"}),
        ({"groups": ["finance"], "_claim_names": {"groups": "src1"}}, "groups", {"*", "finance"}),
        ({"groups": ["finance", 7]}, "groups", {"*", "finance"}),
        ({"realm_access": "roles"}, "realm_access.roles", {"*"}),
        ({}, "groups", {"*"}),
    ],
)
def test_groups_are_read_from_the_claims_of_common_providers(claims, claim_name, expected):
    assert groups_in(claims, claim_name) == expected
