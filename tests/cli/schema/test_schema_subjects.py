"""`odradek schema list | show | register | delete | hash-password`."""

from __future__ import annotations

import asyncio
import json

from odradek.testing import Kafka
from odradek.web.login import UserFile
from tests.registry.asking import record
from tests.registry.registry_server import RegistryServer
from tests.support.shell_line import run_line


def test_a_schema_is_registered_listed_shown_and_deleted(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    monkeypatch.chdir(tmp_path)
    versions = {"one": record("A", x="int"), "two": record("A", x="int", y=("int", 0)), "bad": record("A", z="int")}
    for name, content in versions.items():
        (tmp_path / f"{name}.avsc").write_text(json.dumps(content))
    with Kafka({"group.initial.rebalance.delay.ms": "0"}) as kafka, RegistryServer(kafka.bootstrap) as registry:

        def schema(words):
            return run_line(f"odradek schema {words} --registry {registry.url}")

        assert [schema(f"register {name}.avsc --subject a/b").out for name in ("one", "two", "one")] == [
            "registered as version 1 of a/b, id 1\n",
            "registered as version 2 of a/b, id 2\n",
            "already registered as version 1 of a/b, id 1\n",
        ]
        assert schema("register bad.avsc --subject a/b").code == 1
        assert [schema(f"compatibility a/b {words}").out for words in ("", "--level full", "--level FULL", "--inherit")] == [
            "the compatibility level of a/b is BACKWARD (inherited)\n",
            "changed the compatibility level of a/b from BACKWARD (inherited) to FULL\n",
            "the compatibility level of a/b is already FULL\n",
            "changed the compatibility level of a/b from FULL to BACKWARD (inherited)\n",
        ]
        assert schema("compatibility a/b --level strict").code == 2
        assert json.loads(schema("list -o json").out) == {"subject": "a/b", "type": "AVRO", "versions": 2, "latest": 2, "id": 2}
        assert schema("list other -o json").out == ""
        assert json.loads(schema("show a/b").out) == versions["two"]
        assert [schema(words).code for words in ("show", "show gone", "delete a/b", "delete gone --yes")] == [2, 1, 2, 1]
        assert schema("delete a/b --dry-run").out == "would delete versions 1, 2 of a/b\n"
        assert schema("delete a/b --version 2 --yes").out == "deleted version 2 of a/b\n"
        assert json.loads(schema("show --id 2").out) == versions["two"]
        assert schema("delete a/b --permanent --yes").out == "deleted versions 1, 2 of a/b permanently\n"
        assert schema("show --id 2").code == 1


def test_the_hashed_password_authenticates():
    user = json.loads(run_line("odradek schema hash-password ada --password-stdin", b"secret\n").out)
    login = UserFile({"users": [user], "permissions": [{"username": "ada", "operation": "Read", "resource": ".*"}]})

    assert asyncio.run(login.has_password("ada", "secret"))
