"""The sizes of a node's worker pools."""

import pytest

from odradek.broker.worker_pools import WorkerPools, usable_cores
from odradek.config.broker.table import BROKER_SETTINGS
from odradek.config.settings import Settings
from odradek.net.workers import Workers


def sizes(given, cores):
    """After a dynamic change from the defaults to `given`."""
    pools = WorkerPools(Workers(None, None, bool, 0), Settings.of(BROKER_SETTINGS, {}), cores)
    tls = pools.of_listener("SSL")
    pools.configure(Settings.of(BROKER_SETTINGS, given))
    return [pool.size for pool in (pools.validation, pools.conversion, pools.replication, tls.transfers, tls.handshakes)]


def test_settings_set_the_sizes_within_the_cores():
    assert sizes({}, 1) == [1, 1, 1, 1, 1]
    assert sizes({}, 2) == [2, 1, 2, 2, 1]
    assert sizes({}, 64) == [8, 8, 3, 3, 3]
    assert sizes({"num.io.threads": "4", "num.network.threads": "2", "listener.name.ssl.num.network.threads": "6"}, 64) == [4, 4, 2, 6, 6]


@pytest.mark.parametrize(("text", "limit"), [("50000 100000\n", 1), ("150000 100000\n", 2), ("max 100000\n", 1 << 20)])
def test_container_limit_caps_the_cores(tmp_path, text, limit):
    unlimited = usable_cores(str(tmp_path / "cpu.max"))
    (tmp_path / "cpu.max").write_text(text)
    assert usable_cores(str(tmp_path / "cpu.max")) == min(limit, unlimited)
