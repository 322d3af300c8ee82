"""The main pages of a restricted user after a single sign-on, with services that apply Kafka's ACLs."""

import json
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from playwright.sync_api import expect

from odradek.security.acl import ResourceKind
from tests.access.cluster import acl, secured_cluster
from tests.access.connect_workers import acl_access, acl_worker, produce
from tests.access.sql_service import add_service_user, sql_service
from tests.console.core_pages import ROWS
from tests.console.harness import chromium, click, console, done, fill, tab
from tests.console.test_single_sign_on import ALICE, identity_provider
from tests.registry.registry_server import RegistryServer
from tests.support.odradek_node import free_port

pytestmark = pytest.mark.slow

PAGES = "", "flow", "topics", "groups", "schemas", "connect", "sql", "sources"


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """Alice may do everything with names that start with `shop`. The user `bank` may read those topics."""
    home, port = tmp_path_factory.mktemp("home"), free_port()
    with ExitStack() as stack:
        issuer = stack.enter_context(identity_provider([f"http://127.0.0.1:{port}"]))
        validation = {
            "sasl.oauthbearer.jwks.endpoint.url": f"{issuer}/jwks",
            "sasl.oauthbearer.expected.issuer": issuer,
            "sasl.oauthbearer.expected.audience": "kafka",
        }
        cluster = stack.enter_context(secured_cluster(tmp_path_factory.mktemp("node"), settings=validation))
        add_service_user(cluster)
        kinds = ResourceKind.TOPIC, ResourceKind.GROUP, ResourceKind.TRANSACTIONAL_ID
        cluster.set_acls(ALICE, *(acl(ALICE, "ALL", "shop*", kind) for kind in kinds))
        cluster.add_user("bank", acl("bank", "ALL", "bank-*"), acl("bank", "READ", "shop*"))
        produce(cluster, "shop_orders", '{"n": 1}')
        produce(cluster, "bank-payroll", '{"n": 2}')
        registry = stack.enter_context(RegistryServer(cluster.bootstrap, access=acl_access(), client=cluster.client("service")))
        worker = stack.enter_context(acl_worker(cluster))
        sql = stack.enter_context(sql_service(cluster, home / "sql"))
        (home / "secret").write_text("console-secret")
        given = {"oidc.issuer": issuer, "oidc.client.id": "console", "oidc.scope": "kafka", "oidc.client.secret.file": home / "secret"}
        words = [f"--set={name}={value}" for name, value in (given | {"security.protocol": "SASL_PLAINTEXT"}).items()]
        words += ["--registry", registry.url, "--connect", worker.url, "--sql", sql.server.url]
        url = stack.enter_context(console(home, "-b", cluster.bootstrap, f"--port={port}", *words))
        page = stack.enter_context(tab(stack.enter_context(chromium()), f"{url}/c/local/"))
        page.goto("topics")
        click(page, "Continue with single sign-on")
        page.locator("[name=login]").fill("alice")
        page.locator("[name=password]").fill("any")
        click(page, "Sign-in")
        click(page, "Continue")
        expect(page.locator("form.user span")).to_have_text(ALICE)
        yield SimpleNamespace(page=page, sql=sql)


@pytest.mark.parametrize("path", PAGES)
def test_page_shows_only_the_users_own_things_and_no_failure(site, path):
    response = site.page.request.get(path, headers={"x-refresh": "1"})

    assert response.status == 200, response.text()
    content = response.text().partition("<h1>")[2].partition("</main>")[0]
    assert "bank-payroll" not in content
    assert "notice bad" not in content
    if path:
        assert "notice warn" not in content
    else:
        assert "This user sees only a part of the cluster" in content


def test_user_writes_a_record_with_a_schema_and_reads_it(site):
    page = site.page
    page.goto("topics")
    click(page, "Create topic")
    fill(page, {"Name": "shop_notes"})
    click(page, "Create")
    done(page, "Created the topic")
    page.goto("schema/new")
    schema = {"type": "record", "name": "Note", "fields": [{"name": "id", "type": "long"}]}
    fill(page, {"Subject": "shop_notes-value", "Schema": json.dumps(schema)})
    click(page, "Register")
    done(page, "Registered schema")

    page.goto("topic/shop_notes/produce")
    fill(page, {"Value": '{"id": 7}'})
    click(page, "Produce")

    done(page, "Wrote offset 0")
    expect(page.locator(ROWS)).to_contain_text('"id": 7')


def test_review_of_a_drop_names_own_dependents_and_warns_of_other_users(site):
    page, results = site.page, site.page.locator("#results")

    def run(script):
        fill(page, {"Statements": script})
        click(page, "Run")

    page.goto("sql")
    view = "CREATE MATERIALIZED VIEW {} WITH (KAFKA_TOPIC='{}') AS SELECT count(*) AS n FROM {};"
    run(view.format("total", "shop_total", "shop_orders") + "CREATE VIEW doubled AS SELECT 2 * n AS n FROM total;")
    click(page, "Execute 2 statements")
    done(page, "")
    site.sql.run("bank", view.format("audited", "bank-audited", "total"))

    run("DROP MATERIALIZED VIEW audited;")
    expect(results).to_contain_text("Failed")
    expect(page.get_by_role("button", name="Execute")).to_have_count(0)
    run("DROP MATERIALIZED VIEW total CASCADE;")

    expect(page.locator(".effects")).to_contain_text("Drop the view doubled")
    expect(results).to_contain_text("other users")
    assert "audited" not in results.inner_text().lower()
    fill(page, {"confirm": "total"})
    click(page, "Execute 1 statement")
    done(page, "CASCADE dropped the view doubled")
