"""Draining a broker, and the overview during an outage, on a cluster of three nodes."""

import pytest
from playwright.sync_api import expect

from odradek.testing import KafkaCluster
from tests.console.harness import check_command, chromium, click, console, done, fill, tab


@pytest.mark.slow
def test_broker_is_drained_and_its_outage_is_reported(tmp_path):
    with chromium() as browser, KafkaCluster(3, {"default.replication.factor": 2}) as cluster:
        cluster.create_topic("orders", partitions=3).send("one")
        with console(tmp_path, "-b", cluster.bootstrap) as url, tab(browser, f"{url}/c/local/") as page:
            page.goto("operations")
            click(page, "Plan a drain of broker 3", "link")
            expect(page.get_by_role("region", name="Moves")).to_contain_text("orders-")
            cluster.create_topic("unseen", partitions=3).send("one")
            click(page, "Start moving")
            fill(page, {"confirm": "local"})
            click(page, "Start moving")
            expect(page.locator("dialog[open]")).to_contain_text("The plan is outdated")
            page.reload()
            expect(page.get_by_role("region", name="Moves")).to_contain_text("unseen-")
            click(page, "Start moving")
            fill(page, {"Throttle per broker, MB/s": "10", "confirm": "local"})
            click(page, "Start moving")
            assert "broker drain 3 --throttle 10MB" in done(page, "Started")
            expect(page.locator("main")).to_contain_text("Drain broker 3 has finished")
            expect(page.get_by_role("row", name="Broker 3").locator("td").nth(3)).to_have_text("0")

            page.goto("")
            # A focused table must not stop the refresh.
            page.get_by_role("region", name="Status").locator("td").first.click()
            cluster.nodes[1].stop()
            expect(page.get_by_role("region", name="Problems")).to_contain_text("Broker 1 is down")
            expect(page.get_by_role("region", name="Problems")).to_contain_text("under-replicated")
            for command in page.locator("main .command code").all_text_contents():
                check_command(command)
