import asyncio

import httpx

from odradek.broker.metrics.address import MetricsAddress
from odradek.broker.metrics.endpoint import MetricsEndpoint
from odradek.testing import Kafka
from odradek.web.application import JsonApplication
from tests.console.harness import console
from tests.support.polling import wait_until
from tests.web.hosted import hosted


def test_overview_shows_why_services_are_not_ready(tmp_path):
    expected = ["The schema registry is not ready", "no &lt;b&gt;broker", "The mirror is not ready", "orders-0 is stuck"]

    def overview(*words):
        with Kafka() as kafka, console(tmp_path, "-b", kafka.bootstrap, *words) as url:
            return wait_until(
                lambda: httpx.get(f"{url}/c/local/", timeout=60).text, accept=lambda text: all(one in text for one in expected)
            )

    async def run():
        mirror = MetricsEndpoint(MetricsAddress("127.0.0.1", 0))
        await mirror.open(asyncio.get_running_loop(), probes={"/readyz": lambda: "orders-0 is stuck"})
        try:
            async with hosted(JsonApplication([], problems=lambda: ["no <b>broker"])) as registry:
                return await asyncio.to_thread(overview, "--registry", registry.url, "--mirror", mirror.url.removesuffix("/metrics"))
        finally:
            mirror.close()

    assert "The cluster is healthy" not in asyncio.run(run())


def test_overview_shows_a_stalled_iceberg_table(tmp_path):
    with Kafka() as kafka, console(tmp_path, "-b", kafka.bootstrap) as url:
        wait_until(lambda: "The cluster is healthy" in httpx.get(f"{url}/c/local/", timeout=60).text)
        kafka.create_topic("orders", settings={"odradek.iceberg.enable": "true"})
        text = wait_until(lambda: httpx.get(f"{url}/c/local/", timeout=60).text, accept=lambda text: "Iceberg tables are stalled" in text)
    assert "orders: odradek.iceberg.warehouse is not set" in text
    assert "The cluster is healthy" not in text
    # With only `-b`, that command would not check the console's services.
    assert f"odradek status -b {kafka.bootstrap}</code>" not in text
