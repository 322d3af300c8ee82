"""Reading a folder of definitions."""

import codecs
import json

import jsonschema
import pytest
import yaml
from hypothesis import given
from hypothesis import strategies as st

from odradek.apply import ApplyError
from odradek.apply.document import Node
from odradek.apply.folder import read_folder
from odradek.apply.variables import Variables, escaped
from odradek.config.redaction import HIDDEN, reader_config
from tests.cli.apply.harness import command, write

TOPIC = "topics:\n  orders:\n    partitions: 3\n"
BOMB = "x-0: &a0 [a, a]\n" + "".join(f"x-{n}: &a{n} [*a{n - 1}, *a{n - 1}]\n" for n in range(1, 28))


def failure(folder, **values):
    with pytest.raises(ApplyError) as raised:
        read_folder(folder, values)
    return f"{raised.value.what} {raised.value.help_line}".replace(f"{folder}/", "")


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("users: {a: {password: {file: ~nosuchuser/pw}}}", "a.yaml:1: the home directory in '~nosuchuser/pw' is not known"),
        ("users: {a: {password: {file: " + "x" * 300 + "}}}", "a.yaml:1: the file cannot be read"),
        ("connectors: {a: {state: pasued, config: {connector.class: A}}}", "did you mean paused?"),
        ("topcs: {}", "a.yaml:1: unknown key 'topcs'; did you mean topics?"),
        (TOPIC + "    replicsa: 1", "a.yaml:4: unknown key 'replicsa'; did you mean replicas?"),
        (TOPIC + "    partitions: 4", "a.yaml:4: 'partitions' is repeated merge it with the one at a.yaml:3"),
        (f"{TOPIC}---\n{TOPIC}", "a.yaml:6: 'orders' is repeated"),
        ("topics:\n  orders:", "a.yaml:2: the key 'partitions' is missing"),
        ("topics:\n  - orders", "a.yaml:1: expected lines of the form"),
        ("topics: {a: {partitions: 0}}", "'0' is not a number from 1"),
        ("topics:\n\torders: {}", "a.yaml:2: invalid YAML"),
        ("topics: !!python/object:os.system {}", "tags are not supported"),
        ("topics: &a {b: *a}", "no complete anchor"),
        pytest.param("x-a: " + "[" * 100, "nested more than 32", id="depth"),
        pytest.param(BOMB, "with its aliases, the file exceeds", id="aliases"),
        ("users: {a: {password: hunter22}}", "either the environment or a file"),
        ("users: {a: {password: {env: APPLY_UNSET}}}", "APPLY_UNSET is missing or empty"),
        ("users: {a: {password: 'hunter22}}", "invalid YAML"),
        ("acls: [{principal: alice, topic: a, operations: Read}]", "such as User:alice"),
        ("acls: [{principal: 'User:a', topic: a, operations: Raed}]", "did you mean Read?"),
        ("acls: [{principal: 'User:a', group: a, operations: Write}]", "'Write' is not valid here"),
        ("acls: [{principal: 'User:a', topic: a, group: a, operations: Read}]", "exactly one of"),
        ("acls: [{principal: 'User:a', cluster: false, operations: Alter}]", "'false' is not valid here"),
        ("quotas: [{user: a}]", "needs one of producer_byte_rate"),
        ("subjects: {a-value: {compatibility: FULL}}", "has no file in schemas"),
        ("variables: {team: ''}\nprefixes: {topics: ['${team}']}", "a.yaml:2: the value is empty"),
        ("variables: {team: ''}\nprefixes: {topics: ['${team}*']}", "a prefix is not a pattern"),
        ("variables: {team: a}\ntopics: {'${taem}': {}}", "unknown variable 'taem'; did you mean team?"),
        ("variables:\n  team:", "pass --var team=VALUE"),
        ("# nothing", "has no definitions"),
    ],
)
def test_invalid_file_is_reported_with_its_location(tmp_path, text, message):
    reported = failure(write(tmp_path, {"a.yaml": text}))
    assert message in reported
    assert "hunter22" not in reported


def test_all_invalid_resources_are_reported_together(tmp_path):
    reported = failure(write(tmp_path, {"a.yaml": TOPIC, "more/b.yml": TOPIC + "  other: {partitions: x}"}))
    assert "more/b.yml:2: 'orders' is repeated" in reported
    assert "more/b.yml:4: 'x' is not a number" in reported


@pytest.mark.parametrize("text", ["no", "010", "1.10", "null", "~", "12:30", "2026-01-01", "1e3", "0x1F", "${file:/run/a:b}"])
def test_scalars_stay_as_typed(tmp_path, text):
    write(tmp_path, {"a.yaml": f"connectors:\n  {text}:\n    config:\n      connector.class: {text}\n"})
    assert read_folder(tmp_path, {}).connectors[text].config["connector.class"] == text


@pytest.mark.parametrize(("mark", "encoding"), [(codecs.BOM_UTF8, "utf-8"), (b"", "utf-8")])
@pytest.mark.parametrize("newline", ["\r\n", "\r"])
def test_encodings_and_line_endings(tmp_path, mark, encoding, newline):
    (tmp_path / "USERS.YML").write_bytes(
        mark + "\nusers:  \n\n  zoë:\n    password: {file: .secret}".replace("\n", newline).encode(encoding)
    )
    (tmp_path / ".secret").write_bytes(mark + f" pä ss{newline}".encode(encoding))
    assert read_folder(tmp_path, {}).users["zoë"].password.value == " pä ss"


def test_merge_keys_share_settings(tmp_path):
    write(tmp_path, {"a.yaml": "x-usual: &usual {partitions: 010, replicas: 3}\ntopics: {a: *usual, b: {replicas: 1, <<: *usual}}"})
    assert [(one.partitions, one.replicas) for one in read_folder(tmp_path, {}).topics.values()] == [(10, 3), (10, 1)]


def test_options_override_variable_files_which_override_defaults(tmp_path):
    files = {
        "a.yaml": "variables: {a: 1, b: 1, c: 1}",
        "a.sql": "${a} ${b} ${c} $${c}",
        "prod.vars.yaml": "b: 2\nc: 2",
        "dev.vars.yaml": "a: 9",
    }
    folder = read_folder(write(tmp_path, files), {"c": "3"}, [tmp_path / "prod.vars.yaml"])
    assert list(folder.sql.values()) == ["1 2 3 ${c}"]
    assert "has no variable 'd'" in failure(tmp_path, d="4")
    assert "a.sql:1: the variable 'a' contains \"'\"" in failure(tmp_path, a="x'; DROP TABLE t")


@pytest.mark.parametrize(("text", "is_doubt"), [("", True), ("# a: 2", True), ("---", True), ("{}", False), ("a: 2", False)])
def test_empty_variable_file_prevents_pruning(tmp_path, text, is_doubt):
    write(tmp_path, {"a.yaml": TOPIC + "variables: {a: 1}", "prod.vars.yaml": text})
    folder = read_folder(tmp_path, {}, [tmp_path / "prod.vars.yaml"])
    assert any("prod.vars.yaml is empty" in doubt for doubt in folder.doubts) == is_doubt


@given(st.text("${}a:-"))
def test_escaped_text_reads_back_unchanged(text):
    assert Variables({}, {}).in_yaml(Node(escaped(text), "")).value == text


def test_broken_and_circular_links_are_errors(tmp_path):
    link = write(tmp_path, {"a.yaml": TOPIC}) / "more"
    link.symlink_to("missing")
    assert "broken link" in failure(tmp_path)
    link.unlink()
    link.symlink_to(".")
    assert "nested more than 16" in failure(tmp_path)


def test_json_schema_finds_misspelled_keys():
    schema = json.loads(command("apply", "--json-schema").out)
    jsonschema.validate(yaml.safe_load(TOPIC), schema)
    with pytest.raises(jsonschema.ValidationError, match="retension"):
        jsonschema.validate(yaml.safe_load(TOPIC + "    config: {retension.ms: 1}"), schema)


@pytest.mark.parametrize(("name", "text"), [("b.yaml", "topics: {a: {partitions: 1, config: {x: '@'}}}"), ("b.sql", "-- x\nSELECT '@';")])
def test_expansion_of_variables_is_limited(tmp_path, name, text):
    write(tmp_path, {"a.yaml": {"variables": {"v": "x" * 60_000}}, name: text.replace("@", "${v}" * 100_000)})
    assert "expand to more than 64 MiB" in failure(tmp_path)


@pytest.mark.parametrize(
    "name", ["db.pwd", "ftp.pass", "pass", "encryption.key", "csfle.master.key", "jwt.signing_key", "http.authorization"]
)
def test_setting_is_a_secret(name):
    assert reader_config({name: "hunter22"}, ()) == {name: HIDDEN}


@pytest.mark.parametrize("name", ["http.authorization.type", "key.converter", "message.key.columns", "cache.bypass", "pass.through"])
def test_setting_is_not_a_secret(name):
    assert reader_config({name: "none"}, ()) == {name: "none"}
