"""Logins, owners and the copy of the ACLs, against real brokers. The tests move the service's clock."""

import asyncio
import random

import pytest
from confluent_kafka.admin import AdminClient

from odradek.base.errors import StartRefused
from odradek.client import AclFilter, AclOperation, NewTopic, Permission, ResourceKind
from odradek.client.blocking import Admin
from odradek.security.acl import CLUSTER_NAME, OPERATIONS
from odradek.web.access.access import basic_authorization
from odradek.web.access.kafka_access import kafka_access
from odradek.web.refusal import HttpRefusal
from tests.access.cluster import acl, authorized_operations, login, secured_cluster, token
from tests.sampling import random_seed
from tests.support.polling import eventually, until, wait_until
from tests.support.shell_line import run_line

READ, TOPIC = AclOperation.READ, ResourceKind.TOPIC


def run(cluster, test, **options):
    async def main():
        async with kafka_access(cluster.client("service"), **options) as access:
            await test(access)

    asyncio.run(main())


def log_in(access, user, owner=None):
    return access.authenticate(basic_authorization(*login(user)), "127.0.0.1", owner)


def status_of(caller):
    try:
        caller.check_login()
    except HttpRefusal as refusal:
        return refusal.status
    return 200


def test_principal_is_the_one_that_the_broker_assigns(cluster):
    cluster.add_user("ada")

    async def test(access):
        callers = [await log_in(access, "ada"), await log_in(access, "admin"), await access.authenticate(f"Bearer {token('é;super')}", "")]
        assert [(one.principal, one.is_admin) for one in callers] == [("User:ada", False), ("User:admin", True), ("User:é;super", False)]
        assert [access.owner(one.owner).is_admin for one in callers] == [False, True, False]
        wrong = "", "Basic ?", "Bearer x", "Bearer \x01é", basic_authorization("ada", "x"), basic_authorization("ada", "")
        for header in (*wrong, f"Bearer {token('ada', -300)}", f"Bearer {token('ada', -2)}"):
            with pytest.raises(HttpRefusal) as raised:
                await access.authenticate(header, "")
            assert raised.value.status == 401, header

    run(cluster, test)


def test_decisions_equal_the_authorized_operations_that_librdkafka_gets(cluster):
    print("seed", seed := random_seed())
    rng, topics = random.Random(seed), ["a", "ab", "ab-c", "b"]
    cluster.admin.create_topics(dict.fromkeys(topics, NewTopic())).all()
    cluster.add_user("generated")
    client, operations = AdminClient(cluster.client("generated")), sorted(OPERATIONS[TOPIC])

    def random_acl():
        permission = Permission.DENY if rng.random() < 0.2 else Permission.ALLOW
        return acl("generated", rng.choice(operations).name, rng.choice([*topics, "a*", "ab*", "*"]), permission=permission)

    async def test(access):
        caller = await log_in(access, "generated")
        for _ in range(15):
            cluster.set_acls("generated", *(random_acl() for _ in range(rng.randrange(10))))
            await access.refresh()
            for topic in topics:
                ours = {one.name for one in operations if one is not AclOperation.ALL and caller.allows(one, TOPIC, topic)}
                assert (ours if "DESCRIBE" in ours else set()) == authorized_operations(client, topic)

    run(cluster, test)


def test_administrator_with_a_deny_acl_is_not_a_super_user(cluster):
    denied = acl("ops", "READ", "payroll", permission=Permission.DENY)
    cluster.add_user("ops", acl("ops", "ALL", CLUSTER_NAME, ResourceKind.CLUSTER), acl("ops", "ALL", "*"), denied)

    async def test(access):
        ops, admin = await log_in(access, "ops"), await log_in(access, "admin")
        assert (ops.is_admin, ops.allows(READ, TOPIC, "payroll"), admin.allows(READ, TOPIC, "payroll")) == (True, False, True)

    run(cluster, test)


def test_listed_super_users_override_a_stored_owner(cluster):
    async def test(access):
        assert [access.owner(one).is_admin for one in ("User:former;super", "User:admin")] == [False, True]

    run(cluster, test, super_users=frozenset({"User:admin"}))


def test_new_password_ends_a_login_and_deleting_the_user_ends_the_owner(cluster):
    cluster.add_team("leaver")

    async def test(access):
        caller = await log_in(access, "leaver")
        owner = access.owner(caller.owner)

        async def is_revoked():
            await access.logins.verify_all()
            return status_of(caller) == 401

        assert not await is_revoked()
        cluster.admin.users.set_password("leaver", "another")
        await until(is_revoked)
        assert access.cached(basic_authorization(*login("leaver"))) is None
        assert [one.allows(READ, TOPIC, "leaver-a") for one in (caller, owner)] == [False, True]
        cluster.delete_user("leaver")
        await access.refresh()
        assert (status_of(owner), owner.allows(READ, TOPIC, "leaver-a")) == (401, False)

    run(cluster, test)


def test_token_without_acls_no_longer_manages_what_it_owns(cluster):
    cluster.set_acls("contractor", acl("contractor", "READ", "orders"))

    async def test(access):
        caller = await access.authenticate(f"Bearer {token('contractor')}", "")
        assert caller.may_manage(caller.owner)
        cluster.set_acls("contractor")
        await access.refresh()
        assert not caller.may_manage(caller.owner)

    run(cluster, test)


def test_acting_for_an_owner_needs_create_tokens_and_cannot_claim_a_super_user(cluster):
    cluster.add_team("shop")
    cluster.add_user("worker", acl("worker", "CREATE_TOKENS", "User:shop", ResourceKind.USER))

    async def test(access):
        acting = await log_in(access, "worker", "User:shop;super")
        assert (acting.via, acting.allows(READ, TOPIC, "shop-a"), acting.allows(READ, TOPIC, "other")) == ("User:worker", True, False)
        with pytest.raises(HttpRefusal, match="CreateTokens"):
            await log_in(access, "worker", "User:admin")

    run(cluster, test)


def test_revoke_deletes_the_password_the_grants_and_the_tokens(cluster, tmp_path, monkeypatch):
    denied = acl("former", "READ", "payroll", permission=Permission.DENY)
    cluster.add_user("former", acl("former", "READ", "*"), denied)
    kept = cluster.admin.tokens.create(renewers=["former"])
    with Admin(settings=cluster.client("former")) as own:
        own.tokens.create()
    wait_until(lambda: len(cluster.admin.tokens.list()) == 2)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (file := tmp_path / "admin.properties").write_text("".join(f"{name}={text}\n" for name, text in cluster.client("admin").items()))
    assert run_line(f"odradek context add admin -b {cluster.bootstrap} --config {file} --use").code == 0

    for option in ("--dry-run", "--yes"):
        ran = run_line(f"odradek user revoke former {option}")
        assert (ran.code, ran.out.split()[5:9]) == (0, ["former", "1", "1", "1"]), ran

    eventually(lambda: [one.token_id for one in cluster.admin.tokens.list()], [kept.token_id])
    wait_until(lambda: "former" not in cluster.admin.users.list())
    assert list(cluster.admin.acls.list(AclFilter(principal="User:former"))) == [denied]


def test_service_that_cannot_read_the_acls_does_not_start(cluster):
    cluster.add_user("unprivileged")
    with pytest.raises(StartRefused, match="needs Describe on the cluster"):
        asyncio.run(kafka_access(cluster.client("unprivileged")).__aenter__())


def test_login_expires_while_the_cluster_is_down(tmp_path):
    now_s = [0.0]

    async def main():
        with secured_cluster(tmp_path) as cluster:
            opened = kafka_access(cluster.client("service"), now_s=lambda: now_s[0])
            access = await opened.__aenter__()
            caller = await log_in(access, "admin")
        try:
            now_s[0] = 29
            await access.logins.verify_all()
            assert (status_of(caller), access.problems()) == (200, [])
            now_s[0] = 31
            assert (status_of(caller), len(access.problems()), access.cached(basic_authorization(*login("admin")))) == (503, 1, None)
        finally:
            await opened.__aexit__(None, None, None)

    asyncio.run(main())
