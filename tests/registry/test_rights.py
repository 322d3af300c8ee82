"""Users who may read and change some of the subjects."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Callable, Iterator
from typing import Any

import httpx
import pytest

from odradek.base.errors import StartRefused
from odradek.testing import Kafka
from odradek.web.access.settings import AccessSettings
from odradek.web.login import UserFile
from tests.registry.asking import record
from tests.registry.registry_server import RegistryServer
from tests.web.hosted import users_file

USERS = {
    "tokens": [{"username": name, "sha256": hashlib.sha256(name.encode()).hexdigest()} for name in ("root", "shop", "none")],
    "permissions": [
        {"username": "root", "operation": "Write", "resource": ".*"},
        {"username": "shop", "operation": "Write", "resource": "Subject:shop-"},
        {"username": "shop", "operation": "Read", "resource": "Subject:shared$"},
    ],
}
Ask = Callable[..., tuple[int, Any]]


@pytest.fixture(scope="module")
def ask(broker: Kafka, tmp_path_factory) -> Iterator[Ask]:
    """`ask("shop", "GET /subjects")` with a registry in which root has registered three schemas."""
    access = AccessSettings(users=users_file(tmp_path_factory.mktemp("users"), USERS))
    with RegistryServer(broker.bootstrap, topic="rights", access=access) as server, httpx.Client(base_url=server.url, timeout=60) as client:

        def ask(user: str, what: str, body: Any = None) -> tuple[int, Any]:
            method, path = what.split(" ")
            response = client.request(method, path, json=body, headers={"Authorization": f"Bearer {user}"})
            return response.status_code, response.json()

        for subject in ("shared", "secret", ":.other:hidden"):
            body = {"schema": json.dumps(record(subject.strip(":.").replace(":", ""), x="int"))}
            assert ask("root", f"POST /subjects/{subject}/versions", body)[0] == 200
        yield ask


@pytest.mark.parametrize(
    ("what", "body", "status"),
    [
        ("GET /subjects/shared/versions/1", None, 200),
        ("GET /schemas/ids/1", None, 200),
        ("POST /subjects/shop-a/versions", {"schema": '"int"'}, 200),
        ("PUT /config/shop-a", {"compatibility": "FULL"}, 200),
        ("GET /schemas/types", None, 200),
        ("POST /subjects/shared/versions", {"schema": '"int"'}, 403),
        ("DELETE /subjects/shared", None, 403),
        ("GET /subjects/secret/versions/1", None, 403),
        ("GET /subjects/missing/versions/1", None, 403),
        ("POST /subjects/secret", {"schema": '"int"'}, 403),
        ("POST /compatibility/subjects/secret/versions", {"schema": '"int"'}, 403),
        ("GET /schemas/ids/2", None, 403),
        ("GET /schemas/ids/2/versions", None, 403),
        ("GET /schemas/ids/999", None, 404),
        ("GET /config/secret", None, 403),
        ("GET /config", None, 403),
        ("PUT /config", {"compatibility": "NONE"}, 403),
        ("PUT /mode", {"mode": "READONLY"}, 403),
        ("PUT /mode/shop-import", {"mode": "IMPORT"}, 403),
        ("DELETE /contexts/.other", None, 403),
    ],
)
def test_user_may_do_what_the_file_permits_for_a_subject(ask: Ask, what: str, body: Any, status: int) -> None:
    assert ask("shop", what, body)[0] == status


def test_subject_is_not_seen_in_lists_or_through_others_by_who_may_not_read_it(ask: Ask) -> None:
    guid = ask("root", "GET /subjects/secret/versions/1")[1]["guid"]
    reference = {"name": "secret", "subject": "secret", "version": 1}

    assert "secret" in ask("root", "GET /subjects")[1]
    assert {one for one in ask("shop", "GET /subjects")[1] if not one.startswith("shop-")} == {"shared"}
    assert {one["subject"] for one in ask("shop", "GET /schemas?subjectPrefix=:*:")[1]} & {"secret", ":.other:hidden"} == set()
    assert ask("shop", f"GET /schemas/guids/{guid}")[0] == 403
    assert ask("shop", "POST /subjects/shop-b/versions", {"schema": '"secret"', "references": [reference]})[0] == 403
    # An alias shows what stands behind it.
    assert ask("shop", "PUT /config/shop-c", {"alias": "secret"})[0] == 200
    assert ask("shop", "GET /subjects/shop-c/versions/1")[0] == 403
    assert ask("none", "GET /subjects")[0] == 403


def test_registry_does_not_start_when_a_permission_is_no_expression() -> None:
    with pytest.raises(StartRefused, match="not a valid regular expression"):
        UserFile({"permissions": [{"username": "a", "operation": "Read", "resource": "Subject:("}]}, has_resources=True)
