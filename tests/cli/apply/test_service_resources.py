"""`odradek apply` and `export` for subjects and connectors, and a sample of the generated pairs."""

import json
import os
from unittest.mock import patch

import pytest
import yaml

from odradek.apply.planning import make_plan
from odradek.apply.usage import UsageReader
from odradek.client import ResourceKind
from odradek.services.core.usage import Role, Usage, Use
from odradek.sql.client.remote import Remote
from tests.access.cluster import acl, login, token
from tests.cli.apply.generated_folder import record
from tests.cli.apply.harness import command, running_platform, write
from tests.cli.apply.pairs import check_pair
from tests.sampling import random_seed
from tests.support.polling import wait_until

SINK = {"connector.class": "FileStreamSink", "file": "/dev/null"}


@pytest.fixture(scope="module")
def platform(tmp_path_factory):
    with running_platform(tmp_path_factory.mktemp("platform")) as started:
        yield started


def test_schema_is_checked_against_its_new_reference_and_level(platform, tmp_path):
    files = {
        "schemas/ref-part.avsc": record("Part", id="int"),
        "schemas/ref-whole.avsc": record("Whole", part="Part"),
        "schemas/ref-whole.references.json": json.dumps([{"name": "Part", "subject": "ref-part"}]),
    }
    platform.apply(write(tmp_path, files))
    levels = {"ref-part": {"compatibility": "NONE"}}
    write(tmp_path, {"schemas/ref-part.avsc": record("Part", id="string"), "subjects.yaml": {"subjects": levels}})
    assert "subject ref-whole would reject" in platform.apply(tmp_path, code=1).err
    assert platform.get("registry", "/subjects/ref-part/versions") == [1]
    write(tmp_path, {"subjects.yaml": {"subjects": {**levels, "ref-whole": {"compatibility": "NONE"}}}})
    assert "cost: cannot read version 1" in platform.apply(tmp_path).out
    assert platform.get("registry", "/subjects/ref-whole/versions/2")["references"][0]["version"] == 2


def test_reverted_schema_becomes_the_latest_if_it_is_compatible(platform, tmp_path):
    def commit(**fields):
        return write(tmp_path, {"schemas/back-value.avsc": record("Back", **fields)})

    platform.apply(commit(id="int", note="string"))
    platform.apply(commit(id="int"))
    assert "would reject" in platform.apply(commit(id="int", note="string"), code=1).err
    write(tmp_path, {"subjects.yaml": "subjects: {back-value: {compatibility: NONE}}"})
    assert "becomes the latest again" in platform.apply(tmp_path).out
    assert platform.get("registry", "/subjects/back-value/versions") == [1, 2, 3]
    assert "note" in platform.get("registry", "/subjects/back-value/versions/latest")["schema"]
    exported = platform.run("export", tmp_path / "out")
    assert (exported.code, "back-value has settings" in exported.err) == (0, False), exported.err


def test_pinned_reference_never_resolves_to_the_folders_schema(platform, tmp_path):
    files = {
        "schemas/pin-part.avsc": record("Part", id="int"),
        "schemas/pin-whole.avsc": record("Whole", part="Part"),
        "schemas/pin-whole.references.json": json.dumps([{"name": "Part", "subject": "pin-part", "version": 1}]),
    }
    assert "refers to version 1 of pin-part" in platform.apply(write(tmp_path, files), code=1).err


def test_topic_of_a_query_is_exported_and_kept_for_a_connector(platform, tmp_path):
    source = "CREATE STREAM out_a (n INT) WITH (KAFKA_TOPIC='out-a', PARTITIONS=1, VALUE_FORMAT='JSON');"
    query = "CREATE STREAM out_b WITH (RETENTION_MS=-1) AS SELECT * FROM out_a;"
    connectors = {"connectors": {"out": {"config": {**SINK, "topics": "OUT_B"}}}}
    folder = write(tmp_path / "a", {"a.sql": source + query, "a.yaml": {"prefixes": {"sql": ["out_"]}}})
    platform.apply(folder)
    platform.apply(write(tmp_path / "b", {"a.yaml": connectors}))

    assert "out uses that topic" in platform.apply(write(folder, {"a.sql": source}), "--prune", code=1).err
    assert platform.run("export", tmp_path / "c").code == 0
    assert yaml.safe_load((tmp_path / "c/topics.yaml").read_text())["topics"]["OUT_B"]["config"]["retention.ms"] == "-1"
    platform.apply(tmp_path / "c", "--check")


def test_pruning_names_the_sinks_of_patterns_and_a_topic_outside_the_prefixes(platform, tmp_path, monkeypatch):
    source = "CREATE STREAM far_a (n INT) WITH (KAFKA_TOPIC='far-a', PARTITIONS=1, VALUE_FORMAT='JSON');"
    query = "CREATE STREAM far_b AS SELECT * FROM far_a;"
    prefixes = {"prefixes": {"sql": ["far_"], "topics": ["near-"]}}
    platform.apply(write(tmp_path, {"a.sql": source + query, "a.yaml": prefixes | {"topics": {"near-a": {"partitions": 1}}}}))
    matches = [Use(name=topic, role=Role.INPUT, user="connector archive", is_optional=True) for topic in ("FAR_B", "near-a")]
    monkeypatch.setattr(UsageReader, "reported", Usage(matches))

    shown = platform.apply(write(tmp_path, {"a.sql": source, "a.yaml": prefixes}), "--prune").out

    assert "it holds the input of connector archive" in shown
    assert "the topic FAR_B holds the input of connector archive" in shown
    assert "the topic FAR_B is outside the folder's prefixes" in shown


def test_misspelled_connector_setting_is_an_error(platform, tmp_path):
    write(tmp_path, {"a.yaml": {"connectors": {"typo": {"config": {**SINK, "topics": "typo", "task.max": 2}}}}})
    error = platform.apply(tmp_path, code=2).err
    assert "a.yaml:6" in error
    assert "did you mean tasks.max?" in error


def test_topic_of_another_folders_connector_is_not_pruned(platform, tmp_path):
    sink = {"config": {**SINK, "topics": "used-a"}}
    used = {"topics": {"used-a": {"partitions": 1}}, "connectors": {"reader": sink, "second": sink}}
    platform.apply(write(tmp_path, {"a.yaml": used}))
    write(tmp_path, {"a.yaml": {"prefixes": {"topics": "used-"}, "topics": {"used-b": {"partitions": 1}}}})
    assert "connector reader and connector second use it" in platform.apply(tmp_path, "--prune", code=1).err
    assert set(platform.topics("used-")) == {"used-a"}


def test_permissions_are_checked_before_the_first_change(platform, tmp_path):
    platform.apply(write(tmp_path / "admin", {"schemas/shared-value.avsc": record("A", id="int")}))
    platform.cluster.add_user(
        "shop", acl("shop", "ALL", "shop-*"), acl("shop", "ALL", "shop-*", ResourceKind.GROUP), acl("shop", "READ", "shared")
    )
    wait_until(lambda: platform.http.get(f"{platform.urls['registry']}/subjects", auth=login("shop")).json() == ["shared-value"])
    denied = [
        {"schemas/shared-value.avsc": record("A", id="long")},
        {"schemas/shared-value.avsc": record("A", id="int"), "b.yaml": "subjects: {shared-value: {compatibility: NONE}}"},
        {"b.yaml": "prefixes: {subjects: shared}"},
        {"b.yaml": "connectors: {shop-feed: {config: {connector.class: sample-source, kafka.topic: shared}}}"},
    ]
    for index, files in enumerate(denied):
        folder = write(tmp_path / str(index), {"a.yaml": "prefixes: {topics: shop-}\ntopics: {shop-a: {partitions: 1}}", **files})
        assert "may not" in platform.apply(folder, "--prune", user="shop", code=1).err
    assert not platform.topics("shop-")


def test_connector_keeps_its_owner_unless_the_folder_states_another(platform, tmp_path):
    def folder(interval, **fields):
        config = {"connector.class": "sample-source", "kafka.topic": "own-a", "iterations": 1, "max.interval": interval}
        return write(tmp_path / "in", {"a.yaml": {"connectors": {"own-feed": {"config": config}}, **fields}})

    def owner():
        return platform.get("connect", "/connectors/own-feed/owner")["owner"]

    for user in ("own-a", "own-b"):
        platform.cluster.add_user(user, acl(user, "ALL", "own-*"), acl(user, "ALL", "own-*", ResourceKind.GROUP))
    assert "owner: User:own-a" in platform.apply(folder(1, owner="own-a")).out
    assert "owner" not in platform.apply(folder(2)).out
    assert owner() == "User:own-a"

    assert "another owner" in platform.apply(folder(2, owner="own-b"), user="own-a", code=1).err
    assert "owner: User:own-a -> User:own-b" in platform.apply(folder(2, owner="own-b")).out
    assert platform.run("export", tmp_path / "out").code == 0
    assert yaml.safe_load((tmp_path / "out/connectors.yaml").read_text())["connectors"]["own-feed"]["owner"] == "User:own-b"

    url = platform.urls["connect"].replace("//", f"//{':'.join(login('admin'))}@")
    assert command("connect", "transfer", "own-feed", "--to", "own-a", "--url", url).code == 0
    assert "owner: User:own-a -> User:own-b" in platform.apply(tmp_path / "out", "--check", code=1).out
    platform.http.delete(platform.urls["connect"] + "/connectors/own-feed")


@pytest.mark.parametrize(
    ("topic", "definition", "problem"),
    [
        ("_schemas", {"partitions": 1, "config": {"cleanup.policy": "delete"}}, "cleanup.policy=compact"),
        ("connect-configs", {"partitions": 3}, "more partitions"),
        ("_confluent-ksql-default__command_topic", {"partitions": 1, "config": {"retention.ms": 10**12}}, "retention.ms=-1"),
    ],
)
def test_declared_state_topic_cannot_lose_its_state(platform, tmp_path, topic, definition, problem):
    error = platform.apply(write(tmp_path, {"a.yaml": {"topics": {topic: definition}}}), "--allow-data-loss", code=1).err
    assert f"{topic} holds the state of" in error
    assert problem in error
    harmless = {"partitions": 1, "config": {"max.message.bytes": 2_000_000}}
    rows = platform.apply(write(tmp_path, {"a.yaml": {"topics": {topic: harmless}}}), "--dry-run", "-o", "json").rows
    (row,) = [row for row in rows if row["action"] != "note"]
    assert [line.partition(":")[0] for line in row["details"]] == ["max.message.bytes"]


def script(platform, words, config_home=None):
    """Run one of Kafka's scripts, with the administrator's context as the current one."""
    home = platform.directory / "home-admin"
    with patch.dict(os.environ, XDG_CONFIG_HOME=str(config_home or home)):
        return command(*words.split(), "--bootstrap-server", platform.cluster.bootstrap, "--command-config", home / "client.properties")


def test_commands_keep_the_state_of_services(platform, tmp_path):
    sql = (
        "CREATE STREAM kept_in (n INT) WITH (KAFKA_TOPIC='kept-in', PARTITIONS=1, VALUE_FORMAT='JSON');"
        "CREATE MATERIALIZED VIEW kept WITH (KAFKA_TOPIC='kept-out') AS SELECT COUNT(*) AS n FROM kept_in;"
    )
    platform.apply(write(tmp_path, {"a.sql": sql}))
    assert platform.run("topic", "create", "mm2-copied-offsets.east.internal").code == 0
    uses = platform.get("sql", "/v1/usage")["uses"]
    (group,) = [use["name"] for use in uses if use["resource"] == "GROUP" and use["user"] == "materialized view kept"]
    rejected = {
        "topic delete connect-offsets": "holds the state of Kafka Connect",
        "topic truncate _schemas": "holds the state of the schema registry",
        "topic grow kept-out 2": "holds the rows of materialized view kept",
        "topic alter kept-out --unset cleanup.policy": "needs cleanup.policy=compact",
        "config alter topic connect-status --set cleanup.policy=delete": "needs cleanup.policy=compact",
        f"group delete {group}": "holds the state of materialized view kept",
        f"group reset-offsets {group} --all-topics --to-earliest": "holds the state of materialized view kept",
        f"group delete-offsets {group} --topic kept-in": "holds the state of materialized view kept",
        "topic delete mm2-copied-offsets.east.internal": "appears to hold the state of a mirror",
    }
    for words, reason in rejected.items():
        result = platform.run(*words.split(), "--yes")
        assert (result.code, reason in result.err) == (1, True), result.err
        preview = platform.run(*words.split(), "--dry-run")
        assert "warning: without --force, a real run cannot" in preview.err
        assert preview.code == platform.run(*words.split(), "--dry-run", "--force").code
    offsets = tmp_path / "offsets.txt"
    offsets.write_text(json.dumps({"version": 1, "partitions": [{"topic": "kept-out", "partition": 0, "offset": 0}]}))
    for words in (
        "kafka-topics --delete --topic kept-.*",
        "kafka-topics --alter --topic kept-out --partitions 2",
        "kafka-configs --alter --topic kept-out --delete-config cleanup.policy",
        f"kafka-delete-records --offset-json-file {offsets}",
        f"kafka-consumer-groups --delete --group {group}",
        f"kafka-consumer-groups --reset-offsets --group {group} --all-topics --to-earliest --execute",
    ):
        result = script(platform, words)
        assert (result.code, "of materialized view kept" in result.out + result.err) == (1, True), result
    assert script(platform, "kafka-configs --alter --topic kept-out --add-config cleanup.policy=compact").code == 0
    offsets.write_text(offsets.read_text().replace("kept-out", "kept-in"))
    truncation = f"kafka-delete-records --offset-json-file {offsets}"
    assert "holds the input of materialized view kept" in script(platform, truncation).err
    assert "views and queries are not protected" in script(platform, truncation, tmp_path / "no-context").err
    assert "holds the input of materialized view kept" in platform.run("topic", "delete", "kept-in", "--dry-run").err
    assert platform.run("topic", "grow", "kept-out", "2", "--force", "--dry-run").code == 0
    assert platform.run("topic", "delete", "mm2-copied-offsets.east.internal", "--force", "--yes").code == 0
    platform.apply(
        write(tmp_path / "none", {"a.yaml": "prefixes: {sql: kept}\ntopics: {kept-in: {partitions: 1}}"}), "--prune", "--allow-data-loss"
    )


def test_plan_names_what_a_removed_user_or_acl_stops(platform, tmp_path, monkeypatch):
    monkeypatch.setenv("SECRET", "hunter22")

    def folder(user, *, may_write=True, **more):
        acls = [{"principal": f"User:{user}", "group": "job-*", "operations": "Read"}]
        acls += [{"principal": f"User:{user}", "topic": "job-*", "operations": ["Write", "Create"]}] if may_write else []
        access = {"prefixes": {"users": "job-", "acls": "job-"}, "users": {user: {"password": {"env": "SECRET"}}}, "acls": acls}
        return write(tmp_path / "admin", {"a.yaml": access | more})

    connectors = {"job-feed": {"config": {"connector.class": "sample-source", "kafka.topic": "job-out", "iterations": 1}}}
    platform.apply(folder("job-a", owner="job-a", connectors=connectors, topics={"job-out": {"partitions": 1}}))
    rows = platform.apply(folder("job-a", may_write=False), "--prune", "--dry-run", "-o", "json").rows
    row = [row for row in rows if row["action"] != "note"][-1]
    assert row["costs"] == ["stops connector job-feed"]
    assert "- user job-a\n    cost: stops connector job-feed" in platform.apply(folder("job-b"), "--prune", "--dry-run").out
    assert "stops" not in platform.apply(folder("job-b", owner="job-b", connectors=connectors), "--prune").out

    platform.cluster.add_user("rival", acl("rival", "ALL", "job-*"))
    wait_until(lambda: platform.http.get(f"{platform.urls['connect']}/v1/usage", auth=login("rival")).json()["uses"])
    pruning = write(tmp_path / "rival", {"a.yaml": "prefixes: {topics: job-}\ntopics: {job-new: {partitions: 1}}"})
    error = platform.apply(pruning, "--prune", "--allow-data-loss", user="rival", code=1).err
    assert "another user's connector uses it" in error
    assert "job-feed" not in error
    platform.http.delete(platform.urls["connect"] + "/connectors/job-feed")


@pytest.mark.parametrize(("service", "kind"), [("connect", "connectors"), ("sql", "sql")])
def test_service_of_another_cluster_is_rejected(platform, kafka, tmp_path, monkeypatch, service, kind):
    monkeypatch.setenv(f"ODRADEK_{service.upper()}_TOKEN", token("admin"))
    words = "apply", write(tmp_path, {"a.yaml": {"prefixes": {kind: "elsewhere"}}}), "-b", kafka.bootstrap
    assert "URL is not known" in command(*words).err
    assert "serves the cluster" in command(*words, f"--{service}", platform.urls[service]).err


@pytest.mark.parametrize("topic", ["sink", "source"])
def test_records_that_arrive_after_the_plan_are_not_deleted(platform, tmp_path, monkeypatch, topic):
    name = f"late_{topic}"
    files = {
        "a.yaml": {"topics": {f"{name}.source": {"partitions": 1}}},
        "a.sql": f"CREATE STREAM {name}_a (id INT) WITH (KAFKA_TOPIC='{name}.source', VALUE_FORMAT='JSON');"
        f"CREATE STREAM {name}_b WITH (KAFKA_TOPIC='{name}.sink') AS SELECT * FROM {name}_a WHERE id > 0;",
    }
    platform.apply(write(tmp_path / "a", files))

    def plan_and_then_produce(*arguments):
        plan = make_plan(*arguments)
        platform.produce(f"{name}.{topic}", 1)
        return plan

    monkeypatch.setattr("odradek.apply.execution.make_plan", plan_and_then_produce)
    rest = {"prefixes": {"topics": name, "sql": name}, "topics": {name: {"partitions": 1}}}
    assert "has received records" in platform.apply(write(tmp_path / "b", {"a.yaml": rest}), "--prune", code=3).err
    assert platform.topics(f"{name}.{topic}")


def test_export_has_no_secrets_and_an_empty_plan(platform, tmp_path, monkeypatch):
    monkeypatch.setenv("SECRET", "hunter22")
    config = {
        "connector.class": "http-sink",
        "topics": "010",
        "http.url": f"{platform.urls['registry']}/hook/hunter22",
        "http.headers.additional": "X-Key:hunter22",
        "transforms": "route",
        "transforms.route.type": "org.apache.kafka.connect.transforms.TimestampRouter",
        "transforms.route.topic.format": "$${topic}-$${timestamp}",
    }
    definitions = {
        "topics": {"010": {"partitions": 2, "config": {"retention.ms": 5}}},
        "users": {"no": {"password": {"env": "SECRET"}}},
        "acls": [{"principal": "User:no", "group": "a*", "pattern": "literal", "operations": "Read", "host": "::1", "permission": "deny"}],
        "quotas": [{"user": "*", "client_id": "slow: yes", "request_percentage": 12.5}],
        "connectors": {"hook": {"config": {**config, "tasks.max": {"env": "SECRET"}}}},
    }
    printed = platform.apply(write(tmp_path / "in", {"a.yaml": definitions}), code=2).err
    definitions["connectors"]["hook"]["config"] = config
    sql = "CREATE STREAM exported (id INT) WITH (KAFKA_TOPIC='010', VALUE_FORMAT='JSON');"
    printed += platform.apply(
        write(tmp_path / "in", {"a.yaml": definitions, "a.sql": sql, "schemas/a%2Fb.avsc": record("A", id="int")})
    ).out

    result = platform.run("export", tmp_path / "out")

    assert result.code == 0, result.err
    assert "hunter22" not in printed + "".join(path.read_text() for path in (tmp_path / "out").rglob("*.*"))
    everything = dict.fromkeys(("topics", "users", "acls", "quotas", "subjects", "connectors", "sql"), "*")
    platform.apply(write(tmp_path / "out", {"prefixes.yaml": {"prefixes": everything}}), "--check", "--prune")
    assert "not an empty folder" in platform.run("export", tmp_path / "out").err


def test_paused_states_are_applied_compared_and_exported(platform, tmp_path):
    def folder(state, condition="n > 0"):
        sql = (
            "CREATE STREAM rest_in (n INT) WITH (KAFKA_TOPIC='rest-in', VALUE_FORMAT='JSON');"
            + (f"SET 'ksql.query.state' = '{state}';" if state else "")
            + f"CREATE MATERIALIZED VIEW rest_view AS SELECT COUNT(*) AS c FROM rest_in WHERE {condition};"
            + "CREATE STREAM rest_out (n INT) WITH (KAFKA_TOPIC='rest-out', VALUE_FORMAT='JSON');"
            + "INSERT INTO rest_out SELECT * FROM rest_in;"
        )
        connector = {"config": {**SINK, "topics": "rest-in"}} | ({"state": state} if state else {})
        topics = {"rest-in": {"partitions": 1}, "rest-out": {"partitions": 1}}
        return write(tmp_path / "in", {"a.sql": sql, "a.yaml": {"topics": topics, "connectors": {"rest": connector}}})

    def states():
        (listing,) = platform.http.post(f"{platform.urls['sql']}/ksql", json={"ksql": "SHOW QUERIES;"}).json()
        queries = [query["state"] for query in listing["queries"] if query["sinks"][0].startswith("REST_")]
        return [*queries, platform.get("connect", "/connectors/rest/status")["connector"]["state"]]

    assert "Use 'running' or 'paused'" in platform.apply(folder("stopped"), code=2).err
    platform.apply(folder("paused"), "--require-running")
    assert states() == ["PAUSED"] * 3
    assert platform.run("export", tmp_path / "out").code == 0
    assert "'ksql.query.state' = 'paused'" in (tmp_path / "out/sql/rest_view.sql").read_text()
    assert yaml.safe_load((tmp_path / "out/connectors.yaml").read_text())["connectors"]["rest"]["state"] == "paused"

    assert [row["kind"] for row in platform.apply(folder(None), "--check", "-o", "json").rows] == ["note"] * 3
    assert [row["kind"] for row in platform.apply(folder(None), "--check", "--require-running", "-o", "json", code=1).rows] == [
        "failure"
    ] * 3
    rejected = platform.apply(folder(None, "n > 1"), code=2)
    assert ("cannot backfill" in rejected.err, rejected.out) == (True, "")
    assert states() == ["PAUSED"] * 3
    assert "3 to update" in platform.apply(folder("running", "n > 2"), "--require-running").out
    assert states() == ["RUNNING"] * 3
    nothing = {"prefixes": {"sql": "rest_", "connectors": "rest"}, "topics": {"rest-in": {"partitions": 1}}}
    platform.apply(write(tmp_path / "none", {"a.yaml": nothing}), "--prune", "--allow-data-loss")


def test_definition_that_is_dropped_and_created_keeps_its_owner_after_a_kill(platform, tmp_path, monkeypatch):
    def folder(column, head=""):
        sql = f"{head}CREATE STREAM redo ({column} INT) WITH (KAFKA_TOPIC='redo-in', VALUE_FORMAT='JSON');"
        return write(tmp_path / "in", {"a.yaml": "topics: {redo-in: {partitions: 1}}", "a.sql": sql})

    def killed_after_a_drop(remote, text):
        result = execute(remote, text)
        if text.startswith("DROP"):
            raise KeyboardInterrupt
        return result

    execute = Remote.execute
    platform.cluster.add_team("redo")
    platform.apply(folder("a", "SET 'ksql.owner' = 'redo';"))
    monkeypatch.setattr(Remote, "execute", killed_after_a_drop)
    platform.apply(folder("b"), code=130)
    platform.apply(folder("b"))
    platform.apply(folder("b", "SET 'ksql.owner' = 'redo';"), "--check")


def test_failed_connector_counts_only_with_the_option(platform, tmp_path):
    config = {**SINK, "topics": "broken", "file": str(tmp_path / "missing/out.txt")}
    folder = write(tmp_path / "in", {"a.yaml": {"topics": {"broken": {"partitions": 1}}, "connectors": {"broken": {"config": config}}}})
    platform.apply(folder)
    platform.produce("broken", 1, value='{"schema": null, "payload": 1}')
    wait_until(lambda: "broken is FAILED" in platform.apply(folder, "--check").err)
    assert "! connector broken is FAILED" in platform.apply(folder, "--check", "--require-running", code=1).out
    assert "broken is FAILED" in platform.apply(folder, "--require-running", "--timeout", "2s", code=1).err
    platform.http.delete(platform.urls["connect"] + "/connectors/broken")


def test_team_exports_what_it_shares_and_names_the_rest(platform, tmp_path):
    sql = (
        "CREATE STREAM lend_in (n INT) WITH (KAFKA_TOPIC='lend-in', PARTITIONS=1, VALUE_FORMAT='JSON');"
        "CREATE STREAM lend_out WITH (KAFKA_TOPIC='lend-out', VALUE_FORMAT='AVRO') AS SELECT * FROM lend_in;"
        "CREATE VIEW lend_view AS SELECT n FROM lend_out;"
    )
    platform.apply(write(tmp_path / "admin", {"a.sql": sql}))
    platform.cluster.add_user("loan", acl("loan", "ALL", "loan-*"), acl("loan", "READ", "lend-out"))
    wait_until(lambda: platform.http.get(f"{platform.urls['registry']}/subjects", auth=login("loan")).json() == ["lend-out-value"])
    own = {"a.yaml": "topics: {loan-a: {partitions: 1}}", "schemas/loan-a-value.avsc": record("A", id="int")}
    platform.apply(write(tmp_path / "team", own), user="loan")

    result = platform.run("export", tmp_path / "out", user="loan")

    assert result.code == 0, result.err
    assert "you may not read their settings: lend-out" in result.err
    assert "other users': lend_out, lend_view" in result.err
    assert not (tmp_path / "out/sql").exists()
    assert "not an administrator" in result.err
    assert list(yaml.safe_load((tmp_path / "out/topics.yaml").read_text())["topics"]) == ["loan-a"]
    assert [path.name for path in (tmp_path / "out/schemas").iterdir()] == ["loan-a-value.avsc"]
    assert "you may only read them: lend-out-value" in result.err
    platform.apply(tmp_path / "out", "--check", user="loan")

    whole_cluster = {acl("loan", operation, "kafka-cluster", ResourceKind.CLUSTER) for operation in ("DESCRIBE", "DESCRIBE_CONFIGS")}
    platform.cluster.admin.acls.create(whole_cluster)
    wait_until(lambda: whole_cluster <= set(platform.cluster.admin.acls.list()))
    assert platform.run("export", tmp_path / "backup", user="loan").code == 0
    assert (tmp_path / "backup/schemas/lend-out-value.avsc").exists()


def test_generated_pairs(platform):
    first = random_seed()
    for seed in range(first, first + 3):
        assert check_pair(platform, seed)[0] in ("applied", "resumed", "refused")
