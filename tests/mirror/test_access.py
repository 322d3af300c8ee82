"""No user reads a copy who cannot read its source, and a secured source's passwords are copied only on request."""

import asyncio
import json
import random
from dataclasses import replace
from itertools import product
from types import SimpleNamespace

import pytest

from odradek.base.errors import SettingError
from odradek.client import Admin, TopicPartition
from odradek.client.admin.core.acl_calls import exact_filter
from odradek.mirror.core.access import Ownership, acl_changes, entries_for_copies, without_roles
from odradek.mirror.core.clusters import MirroredCluster
from odradek.mirror.core.flow import HAS_PASSWORDS, expressions
from odradek.mirror.core.topic_names import Choice, Naming
from odradek.mirror.reading import progress_of
from odradek.mirror.running import FlowRun
from odradek.security.acl import CLUSTER_NAME, Acl, AclOperation, PatternType, Permission, ResourceKind
from odradek.security.authorizer import Authorizer
from odradek.security.roles import membership
from odradek.testing import Kafka
from tests.broker.authentication.secured_node import PASSWORD, addresses, secured_settings
from tests.mirror.identical import ACCESS
from tests.mirror.mirrored import SMALL, flow, mirroring
from tests.sampling import random_seed
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import TIMEOUT_S, until
from tests.support.shell_line import run_line

LOGIN = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "anna", "sasl.password": PASSWORD}
OPEN_BY_DEFAULT = ACCESS | {"super.users": "", "allow.everyone.if.no.acl.found": "true"}
UNCONNECTED = flow([SimpleNamespace(bootstrap="unused")] * 2)
CONFIG = json.dumps({"properties": {"connector.class": "jdbc-sink", "connection.password": "secret"}}).encode()


def acl(user, topic, operation=AclOperation.READ, permission=Permission.ALLOW):
    is_prefix = topic != "*" and topic.endswith("*")
    return Acl(
        resource=ResourceKind.TOPIC,
        name=topic[:-1] if is_prefix else topic,
        pattern=PatternType.PREFIXED if is_prefix else PatternType.LITERAL,
        principal=f"User:{user}",
        operation=operation,
        permission=permission,
    )


def denial(user, topic, operation=AclOperation.READ):
    return acl(user, topic, operation, Permission.DENY)


def test_no_history_of_acls_lets_a_user_do_more_with_a_copy():
    rng = random.Random(random_seed())
    topics, users = ["pay", "payroll", "orders"], ["ann", "ben"]
    operations = [AclOperation.ALL, AclOperation.READ, AclOperation.WRITE, AclOperation.DELETE, AclOperation.ALTER]
    possible = [acl(*fields) for fields in product([*users, "*"], [*topics, "pay*", "*"], operations, [Permission.ALLOW, Permission.DENY])]
    in_source, in_target, owned = set(), set(), {}
    readable_count = 0
    for _ in range(2_000):
        in_source = set(rng.sample(sorted(in_source, key=str), min(len(in_source), 5))) | set(rng.sample(possible, 2))
        changes = acl_changes(UNCONNECTED, entries_for_copies(UNCONNECTED, in_source, topics), in_target, owned)
        in_target = (in_target | changes.created) - changes.deleted
        owned = {entry: ownership for entry, ownership in (owned | changes.claimed).items() if entry not in changes.released}

        source, target = Authorizer(in_source), Authorizer(in_target)
        for user, topic, operation in product(users, topics, operations[1:]):
            if target.verdict(f"User:{user}", "10.0.0.1", operation, ResourceKind.TOPIC, f"east.{topic}").is_allowed:
                readable_count += 1
                assert operation is AclOperation.READ, in_source
                assert source.verdict(f"User:{user}", "10.0.0.1", operation, ResourceKind.TOPIC, topic).is_allowed, in_source
    assert readable_count


def test_acls_of_a_topic_that_is_no_longer_selected_stay():
    only_orders = replace(UNCONNECTED, topics=Choice(expressions("orders")))
    owned = {acl("ann", "east.pay"): Ownership.CREATED}

    assert acl_changes(only_orders, set(), set(owned), owned).deleted == set()


def test_denial_follows_only_the_copied_topic_among_those_with_the_targets_alias():
    denials = [denial("eve", "shipments.west.new"), denial("eve", "west.orders")]

    assert entries_for_copies(UNCONNECTED, denials, ["shipments.west.new"]) == {denial("eve", "east.shipments.west.new")}


def test_reverse_flow_does_not_restore_a_revoked_original():
    reverse = replace(UNCONNECTED, naming=Naming("west", "east", keeps_names=True))
    both = {acl("ann", "pay")}
    owned = acl_changes(reverse, both, both, {}).claimed

    assert acl_changes(reverse, both, set(), owned).created == set()


def test_copy_follows_revocations_and_denials_also_after_a_restart(caplog):
    earlier, own, shared_denial = acl("old", "east.payroll"), acl("own", "east.payroll"), denial("temp", "east.payroll")
    given = [acl("old", "payroll"), acl("ann", "payroll"), acl("ann", "payroll", AclOperation.DELETE), denial("temp", "payroll")]

    async def scenario(east, west):
        chosen = replace(flow((east, west)), access_interval_ms=100)
        async with Admin(east.bootstrap) as source, Admin(west.bootstrap) as target:

            async def until_target_has(*entries):
                await until(target.acls.list, accept=lambda found: set(found) == {own, shared_denial, *entries})

            await source.acls.create([*given, denial("ben", "pay*", AclOperation.ALL), denial("ben", "*", AclOperation.WRITE)])
            await target.acls.create([earlier, own, shared_denial])
            await until_target_has(earlier)
            async with mirroring(chosen):
                await until_target_has(earlier, acl("ann", "east.payroll"), denial("ben", "east.payroll"))
                await source.acls.delete(exact_filter(acl("ann", "payroll")))
                await until_target_has(earlier, denial("ben", "east.payroll"))
            for entry in await source.acls.list():
                await source.acls.delete(exact_filter(entry))
            async with mirroring(chosen):
                await until_target_has()
            assert {partition.topic for partition in await progress_of(chosen)} <= {"payroll", "heartbeats"}

    with Kafka(SMALL | ACCESS) as east, Kafka(SMALL | ACCESS) as west:
        east.create_topic("payroll").send(b"salary")
        asyncio.run(scenario(east, west))
    assert {record.acl for record in caplog.records if "its source lacks" in record.message} == {str(own)}


def of(principal, entry):
    return replace(entry, principal=principal)


def test_roles_acls_follow_its_members_and_not_a_role_of_the_target():
    async def scenario(east, west):
        async with Admin(east.bootstrap) as source, Admin(west.bootstrap) as target:
            members = [membership("Role:hr", "User:ann"), membership("Role:temps", "Group:temps")]
            await source.acls.create([*members, of("Role:hr", acl("", "payroll")), of("Role:temps", denial("", "pay*"))])
            of_group = of("Group:temps", denial("", "east.payroll"))
            async with mirroring(replace(flow((east, west)), access_interval_ms=100)):
                await until(target.acls.list, accept=lambda found: set(found) == {acl("ann", "east.payroll"), of_group})
                await source.acls.delete(exact_filter(members[0]))
                await until(target.acls.list, accept=lambda found: set(found) == {of_group})

    with Kafka(SMALL | ACCESS) as east, Kafka(SMALL | ACCESS) as west:
        east.create_topic("payroll").send(b"salary")
        asyncio.run(scenario(east, west))


def test_target_that_would_ignore_a_groups_denial_serves_the_copy_to_nobody():
    in_source = [acl("ann", "payroll"), of("Group:temps", denial("", "payroll", AclOperation.ALL))]

    assert without_roles(in_source, knows_groups=False) == {acl("ann", "payroll"), denial("*", "payroll")}


def test_new_copy_has_its_denials_before_its_first_record():
    async def scenario(east, west):
        async with Admin(east.bootstrap) as source, Admin(west.bootstrap) as target:
            await source.acls.create([acl("ann", "orders"), denial("ben", "pay*")])
            await until(source.acls.list, accept=lambda found: len(found) == 2)
            async with mirroring(replace(flow((east, west)), access_interval_ms=3_600_000)) as run:
                await until(target.acls.list)
                await asyncio.to_thread(lambda: east.create_topic("payroll").send(b"salary"))
                await until(lambda: dict(run.metrics.records).get("payroll"))
                await until(target.acls.list, accept=lambda found: denial("ben", "east.payroll") in found)

    with Kafka(SMALL | ACCESS) as east, Kafka(SMALL | ACCESS) as west:
        asyncio.run(scenario(east, west))


@pytest.mark.parametrize("side", ["east", "west"])
def test_mirror_that_may_not_replicate_a_denial_stops_before_the_first_record(side):
    async def scenario(east, west):
        async with Admin(east.bootstrap) as source, Admin(west.bootstrap) as target:
            await source.acls.create([acl("*", "payroll", AclOperation.ALL), denial("ben", "payroll")])
            await until(source.acls.list)
            await deny_on_cluster({"east": source, "west": target}[side], AclOperation.DESCRIBE if side == "east" else AclOperation.ALTER)
            run = FlowRun(flow((east, west)))
            with pytest.raises(SettingError, match=r"denied a topic in east could read its copy in west.*sync\.topic\.acls\.enabled=false"):
                await asyncio.wait_for(run.run(), TIMEOUT_S)
            assert not dict(run.metrics.records).get("payroll")

    with Kafka(SMALL | OPEN_BY_DEFAULT) as east, Kafka(SMALL | OPEN_BY_DEFAULT) as west:
        east.create_topic("payroll").send(b"salary")
        asyncio.run(scenario(east, west))


def test_mirror_that_may_not_replicate_a_permission_only_warns(caplog):
    async def scenario(east, west):
        async with Admin(east.bootstrap) as source, Admin(west.bootstrap) as target:
            await source.acls.create([acl("*", "payroll", AclOperation.ALL)])
            await until(source.acls.list)
            await deny_on_cluster(target, AclOperation.ALTER)
            async with mirroring(flow((east, west))) as run:
                await until(lambda: dict(run.metrics.records).get("payroll"))

    with Kafka(SMALL | OPEN_BY_DEFAULT) as east, Kafka(SMALL | OPEN_BY_DEFAULT) as west:
        east.create_topic("payroll").send(b"salary")
        asyncio.run(scenario(east, west))
    assert "permissions are not being replicated" in caplog.text


async def deny_on_cluster(admin, operation):
    everything = Acl(resource=ResourceKind.CLUSTER, name=CLUSTER_NAME, principal="User:*", operation=AclOperation.ALL)
    await admin.acls.create([everything, replace(everything, operation=operation, permission=Permission.DENY)])


@pytest.fixture(scope="module")
def secured():
    """The flow from a secured cluster with an authorizer to one without an authorizer, which also has an open listener."""
    small = {name: str(value) for name, value in SMALL.items()}
    small |= {"transaction.state.log.replication.factor": "1", "transaction.state.log.min.isr": "1"}
    authorizer = ACCESS | {"super.users": "User:ANONYMOUS;User:anna"}
    with NodeInProcess(secured_settings() | small | authorizer) as east, NodeInProcess(secured_settings() | small) as west:
        source = MirroredCluster("east", LOGIN | {"bootstrap.servers": addresses(east)["SASL_PLAINTEXT"]})
        target = MirroredCluster("west", LOGIN | {"bootstrap.servers": addresses(west)["SASL_PLAINTEXT"]})
        chosen = replace(UNCONNECTED, source=source, target=target)
        yield SimpleNamespace(flow=chosen, open_east=addresses(east)["PLAINTEXT"], open_west=addresses(west)["PLAINTEXT"])


def test_target_without_an_authorizer_is_rejected(secured):
    with pytest.raises(SettingError, match=r"west has no authorizer.*allow\.open\.target=true"):
        asyncio.run(FlowRun(secured.flow).run())


def test_command_rejects_a_target_without_authentication(secured, tmp_path):
    settings = {f"east.{name}": text for name, text in secured.flow.source.settings.items()}
    settings |= {"clusters": "east,west", "east->west.enabled": "true", "west.bootstrap.servers": secured.open_west}
    (tmp_path / "mm2.properties").write_text("".join(f"{name}={text}\n" for name, text in settings.items()))

    ran = run_line(f"odradek mirror run {tmp_path}/mm2.properties")

    assert (ran.code, "west would serve the copies to anyone" in ran.err) == (1, True), ran


def test_connect_configs_are_copied_only_if_named(secured, caplog):
    for topic in ("connect-configs", "team-cfg"):
        run_line(f"odradek topic create {topic} --partitions 1 -b {secured.open_east}")
        assert run_line(f"odradek produce {topic} --key connector-out -b {secured.open_east}", CONFIG + b"\n").code == 0
    allowed = replace(secured.flow, allows_open_target=True)

    def withheld():
        return {record.topic for record in caplog.records if getattr(record, "reason", "") == HAS_PASSWORDS}

    async def scenario():
        async with mirroring(allowed) as run, Admin(secured.open_west) as target:
            await until(lambda: withheld() == {"connect-configs", "team-cfg"})
            assert "east.connect-configs" not in (await target.describe_topics(None)).topics
            assert list((await target.log_end_offsets([TopicPartition("east.team-cfg", 0)])).values()) == [0]
        async with mirroring(replace(allowed, topics=Choice(expressions(".*,connect-configs,team-cfg")))) as run:
            await until(lambda: {"connect-configs", "team-cfg"} <= dict(run.metrics.records).keys())

    asyncio.run(scenario())
