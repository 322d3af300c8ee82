"""Roles and the groups of tokens on a real node: for Kafka clients, the services, the commands and `apply`."""

import asyncio
import base64
import json
from dataclasses import replace

import pytest
import yaml
from confluent_kafka.admin import AdminClient

from odradek.client import AclFilter, AclOperation, BrokerError, NewTopic, Permission, ResourceKind
from odradek.client.admin.core import identity_calls
from odradek.client.blocking import Admin, Producer
from odradek.security.roles import existence, membership
from odradek.web.access.access import basic_authorization
from odradek.web.access.kafka_access import kafka_access
from odradek.web.refusal import HttpRefusal
from tests.access.cluster import acl, authorized_operations, login, secured_cluster, token
from tests.access.connect_workers import acl_worker, sink
from tests.support.odradek_node import free_port
from tests.support.polling import eventually, wait_until
from tests.support.shell_line import run_line

READ, TOPIC = AclOperation.READ, ResourceKind.TOPIC


@pytest.fixture(scope="module")
def audit_file(tmp_path_factory):
    return tmp_path_factory.mktemp("audit") / "audit.log"


@pytest.fixture(scope="module")
def node(tmp_path_factory, audit_file):
    with secured_cluster(tmp_path_factory.mktemp("node"), settings={"odradek.audit.file": str(audit_file)}) as started:
        started.admin.create_topics(dict.fromkeys(["pay-orders", "pay-cards", "news"], NewTopic(1))).all()
        for user in ("ann", "ben"):
            started.add_user(user)
        yield started


@pytest.fixture
def odradek(node, tmp_path, monkeypatch):
    """Runs a command as the administrator, on a cluster without ACLs."""
    node.admin.acls.delete(AclFilter())
    (tmp_path / "admin.properties").write_text("".join(f"{name}={value}\n" for name, value in node.client("admin").items()))
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    assert run_line(f"odradek context add admin -b {node.bootstrap} --config {tmp_path / 'admin.properties'}").code == 0

    def run(line, code=0):
        result = run_line(f"odradek {line} --context admin")
        assert result.code == code, result.err
        return result.out + result.err

    return run


def oauth_settings(node):
    return {"bootstrap.servers": node.bootstrap, "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER"}


def readable(node, text):
    with Admin(settings=oauth_settings(node), token=lambda: text) as admin:
        return {topic for topic, allowed in admin.acls.topic_operations(["pay-orders", "pay-cards", "news"]).items() if READ in allowed}


def with_access(node, test):
    async def main():
        async with kafka_access(node.client("service")) as access:
            await test(access)

    asyncio.run(main())


def test_role_reaches_and_leaves_open_connections(node, odradek, audit_file):
    client = AdminClient(node.client("ann"))
    assert authorized_operations(client, "pay-orders") == set()

    odradek("role create payments ann --prefix pay- --yes")
    assert {"READ", "WRITE"} <= authorized_operations(client, "pay-orders")
    with Producer(settings=node.client("ann")) as producer:
        producer.send("pay-orders", b"1").result()
        odradek("role unassign payments ann --yes")
        with pytest.raises(BrokerError, match="TOPIC_AUTHORIZATION_FAILED"):
            producer.send("pay-orders", b"2").result()

    assert authorized_operations(client, "pay-orders") == set()
    wait_until(lambda: audit_file.exists() and '"Role:payments User:ann"' in audit_file.read_text())


def test_each_token_has_its_own_groups_in_the_broker_and_the_services(node, odradek):
    odradek("role create payments Group:finance --prefix pay- --yes")
    odradek("acl create --user '*' --read news --yes")
    odradek("acl create --principal Group:temps --deny --read pay-cards --read news --yes")
    overage = {"_claim_names": {"groups": "src1"}}
    expected = [
        (token("eve", groups=["finance"]), {"pay-orders", "pay-cards", "news"}),
        (token("eve", groups=["finance", "temps"]), {"pay-orders"}),
        (token("eve", groups=[]), {"news"}),
        (token("eve", **overage), set()),
        (token("eve", groups=["finance"], **overage), {"pay-orders"}),
    ]

    async def test(access):
        for text, topics in expected:
            caller = await access.authenticate(f"Bearer {text}", "")
            acting = await access.authenticate(basic_authorization(*login("service")), "", caller.acting)
            for one_of_them in (caller, acting):
                assert {topic for topic in ("pay-orders", "pay-cards", "news") if one_of_them.allows(READ, TOPIC, topic)} == topics
            # A stored owner has no groups, so it gets none of their permissions and all of their denials.
            assert not any(access.owner(caller.owner).allows(READ, TOPIC, topic) for topic in ("pay-orders", "news"))
        with pytest.raises(HttpRefusal, match=r"user group temps may not read the topic news\. The groups of eve are unknown"):
            caller.require(READ, TOPIC, "news")

    assert [readable(node, text) for text, _ in expected] == [topics for _, topics in expected]
    with_access(node, test)


def test_service_cannot_claim_a_group_without_the_permission(node, odradek):
    odradek("acl create --principal Group:finance --read news --yes")
    odradek("acl create --user ben --create-tokens user:eve --yes")

    async def may_read(access):
        await access.refresh()
        return (await access.authenticate(basic_authorization(*login("ben")), "", "User:eve;groups=finance")).allows(READ, TOPIC, "news")

    async def test(access):
        assert not await may_read(access)
        await asyncio.to_thread(odradek, "acl create --user ben --create-tokens user:Group:finance --yes")
        assert await may_read(access)

    with_access(node, test)


def test_delegation_token_escapes_no_denial_and_belongs_to_no_role(node, odradek):
    odradek("acl create --user '*' --read news --yes")
    odradek("acl create --principal Group:temps --deny --read news --yes")
    with Admin(settings=oauth_settings(node), token=lambda: token("eve", groups=["temps"])) as eve:
        of_eve = eve.tokens.create()

    def reads_news(created):
        password = base64.b64encode(created.hmac).decode()
        module = f'ScramLoginModule required username="{created.token_id}" password="{password}" tokenauth=true;'
        with Admin(settings={**oauth_settings(node), "sasl.mechanism": "SCRAM-SHA-512", "sasl.jaas.config": module}) as admin:
            return READ in admin.acls.topic_operations(["news"])["news"]

    assert (reads_news(of_eve), reads_news(node.admin.tokens.create(owner="ann"))) == (False, True)
    with pytest.raises(BrokerError, match="INVALID_PRINCIPAL_TYPE"):
        node.admin.tokens.create(owner="Role:admin")


def test_role_owns_what_its_members_manage_until_it_is_deleted(node, odradek):
    odradek("role create payments ann ben --prefix pay- --yes")
    odradek("acl create --user ann --read news --yes")
    odradek("acl create --user ben --deny --read pay-cards --yes")

    async def test(access):
        ann, ben = [await access.authenticate(basic_authorization(*login(user)), "") for user in ("ann", "ben")]
        team = ann.as_role("Role:payments")
        assert (team.owner, team.allows(READ, TOPIC, "pay-cards"), team.allows(READ, TOPIC, "news")) == ("Role:payments", True, False)
        assert (ann.may_manage(team.owner), ben.may_manage(team.owner)) == (True, False)
        with pytest.raises(HttpRefusal, match="would escape this denial: ben may not read the topic pay-cards"):
            ben.as_role("Role:payments")

        await asyncio.to_thread(odradek, "role unassign payments ann --yes")
        await access.refresh()
        assert (team.allows(READ, TOPIC, "pay-cards"), ann.may_manage(team.owner)) == (False, False)
        assert access.owner(team.owner).allows(READ, TOPIC, "pay-cards")
        await asyncio.to_thread(odradek, "role delete payments --yes")
        await access.refresh()
        with pytest.raises(HttpRefusal, match="was deleted"):
            access.owner(team.owner).check_login()

    with_access(node, test)


def test_teams_connector_outlives_its_creator(node, odradek):
    odradek("role create payments ann ben --prefix pay- --yes")
    odradek("role create others --prefix other- --yes")
    config = sink(f"http://127.0.0.1:{free_port()}", "pay-cards") | {"odradek.owner": "Role:payments"}
    with acl_worker(node) as worker:
        assert worker("PUT /connectors/other-out/config", config | {"odradek.owner": "Role:others"}, auth=login("ann"))[0] == 403
        assert worker("PUT /connectors/pay-out/config", config, auth=login("ann"))[0] == 201

        odradek("role unassign payments ann --yes")

        eventually(lambda: worker("GET /connectors", auth=login("ann"))[1], [])
        assert worker("PUT /connectors/pay-out/config", config | {"tasks.max": "2"}, auth=login("ben"))[0] == 200
        assert worker("GET /connectors/pay-out/owner", auth=login("ben"))[1]["owner"] == "Role:payments"
        eventually(lambda: {task["state"] for task in worker("GET /connectors/pay-out/status")[1]["tasks"]}, {"RUNNING"})


def test_commands_explain_a_permission_and_reject_what_matches_nobody(node, odradek):
    odradek("role create readers --yes")
    odradek("role create payments ann Group:finance --yes")
    odradek("role assign readers Role:payments --yes")
    odradek("acl create --role readers --read news --yes")

    assert "because ann has the role payments, which has the role readers." in odradek("acl test --user ann --read news")
    of_eve = odradek("acl test --user eve --in-group finance --read news")
    assert "because eve is in the user group finance, which has the role payments" in of_eve
    assert "did you mean readers?" in odradek("acl create --role reader --deny --read news --yes", 1)
    assert "it is indirect: ann has the role payments" in odradek("role unassign readers ann --yes", 1)
    assert "ann is a user" in odradek("role create ann --yes", 1)
    assert "readers is a role" in odradek("user create readers --dry-run", 1)
    rows = [json.loads(line) for line in odradek("role list --member ann -o json").splitlines()]
    assert rows == [
        {"role": "payments", "acls": 0, "members": ["Group:finance", "User:ann"]},
        {"role": "readers", "acls": 1, "members": ["Role:payments"]},
    ]
    odradek("role delete readers --yes")
    assert set(node.admin.acls.list()) == {membership("Role:payments", name) for name in ("Role:payments", "Group:finance", "User:ann")}


def test_revoked_user_loses_its_roles_and_keeps_their_denials(node, odradek):
    odradek("acl create --user '*' --read news --yes")
    odradek("role create temps eve --prefix pay- --yes")
    odradek("acl create --role temps --deny --read news --yes")

    assert "ends the membership in the role temps" in odradek("user revoke eve --yes")
    assert readable(node, token("eve", groups=[])) == set()


def test_tools_reject_a_denial_that_a_broker_would_store_and_ignore(node, odradek, tmp_path, monkeypatch):
    """The node accepts the ACL, and reports no groups, as Apache Kafka does."""
    monkeypatch.setattr(identity_calls, "groups_in_text", lambda text: None)
    denial = {"principal": "Group:temps", "topic": "news", "operations": ["Read"], "permission": "deny"}
    (tmp_path / "teams").mkdir()
    (tmp_path / "teams/teams.yaml").write_text(yaml.safe_dump({"acls": [denial], "topics": {"later": {"partitions": 1}}}))
    script = f"--bootstrap-server {node.bootstrap} --command-config {tmp_path / 'admin.properties'}"

    outputs = [
        odradek("acl create --deny --principal Group:temps --read news --yes", 1),
        odradek(f"apply {tmp_path / 'teams'} --yes --connect none", 2),
        str(run_line(f"odradek kafka-acls {script} --add --deny-principal Group:temps --operation Read --topic news")),
    ]

    assert all("would ignore a deny ACL for Group:temps" in output for output in outputs), outputs
    assert not node.admin.acls.list()
    assert "later" not in node.admin.describe_topics(None).topics
    odradek("acl create --deny --user ann --read news --yes")
    odradek("acl create --principal Group:temps --read news --yes")


def test_folder_defines_exactly_a_roles_members_and_an_export_applies_unchanged(node, odradek, tmp_path):
    def apply(roles, options="", code=0, **sections):
        (tmp_path / "teams").mkdir(exist_ok=True)
        (tmp_path / "teams/teams.yaml").write_text(yaml.safe_dump({"roles": roles, **sections}))
        return odradek(f"apply {tmp_path / 'teams'} --yes --connect none {options}", code)

    sharing = [{"principal": "Role:support", "topic": "news", "operations": ["Read"]}]
    apply({"payments": {"members": ["ann", "ben"], "prefixes": ["pay-"]}, "support": {"members": "Group:support"}}, acls=sharing)
    assert (readable(node, token("ben")), readable(node, token("eve", groups=["support"]))) == ({"pay-orders", "pay-cards"}, {"news"})
    before = set(node.admin.acls.list())
    odradek(f"export {tmp_path / 'exported'} --connect none")
    node.admin.acls.delete(AclFilter())
    odradek(f"apply {tmp_path / 'exported'} --yes --connect none")
    assert set(node.admin.acls.list()) == before

    roles = {"payments": {"members": ["ann"], "prefixes": ["pay-"]}}
    assert "the role support does not exist" in apply(roles, "--prune", 2, prefixes={"roles": ["*"]}, acls=sharing)
    apply(roles, "--prune", prefixes={"roles": ["*"], "acls": ["*"]})

    assert (readable(node, token("ann")), readable(node, token("ben"))) == ({"pay-orders", "pay-cards"}, set())
    assert not node.admin.acls.list(AclFilter(principal="Role:support"))


def test_any_broker_stores_a_role_and_apache_kafka_gives_it_no_meaning(cluster, request):
    is_odradek = request.node.callspec.params["cluster"] == "odradek"
    cluster.admin.create_topics({"shared": NewTopic(1)}).all()
    cluster.add_user("member", membership("Role:team", "User:member"))
    entries = [existence("Role:team"), replace(acl("", "READ", "shared"), principal="Role:team")]
    cluster.admin.acls.create(entries)
    wait_until(lambda: set(entries) <= set(cluster.admin.acls.list(AclFilter(permission=Permission.ALLOW))))

    assert ("READ" in authorized_operations(AdminClient(cluster.client("member")), "shared")) == is_odradek
    with Admin(settings=cluster.client("member")) as member, pytest.raises(BrokerError, match="AUTHORIZATION_FAILED"):
        member.tokens.create(owner="Role:team")
