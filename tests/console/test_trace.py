"""The trace pages in a browser, on a cluster of three nodes."""

import pytest
from playwright.sync_api import expect

from odradek.client.blocking import Producer
from odradek.testing import KafkaCluster
from tests.console.harness import HOSTILE, check_command, chromium, click, console, fill, tab


@pytest.mark.slow
def test_requests_are_traced_and_an_election_is_shown(tmp_path):
    with chromium() as browser, KafkaCluster(3) as cluster:
        cluster.create_topic("orders", partitions=3).send("one")
        with console(tmp_path, "-b", cluster.bootstrap) as url, tab(browser, f"{url}/c/local/") as page:
            page.goto("trace?topic=missing")
            expect(page.locator("main")).to_contain_text("The topic missing does not exist")
            fill(page, {"Topic": "orders"})
            click(page, "Start")
            expect(page.locator("main")).to_contain_text("Tracing brokers 1, 2, 3")
            with Producer(cluster.bootstrap, settings={"client.id": HOSTILE}) as producer:
                producer.send("orders", b"secret value")
            expect(page.get_by_role("row").filter(has_text=HOSTILE)).to_contain_text("purgatory")
            expect(page.locator("main")).to_contain_text("replica-fetch")
            expect(page.locator("main")).not_to_contain_text("secret value")
            check_command(page.locator("main > .command code").text_content())

            click(page, "Replicas", "link")
            expect(page.get_by_text("In sync", exact=True)).to_have_count(9)
            check_command(page.locator("main > .command code").text_content())
            cluster.nodes[1].stop()
            expect(page.get_by_role("log")).to_contain_text("was elected leader in epoch 1")
            expect(page.get_by_text("Offline", exact=True)).to_have_count(3)
