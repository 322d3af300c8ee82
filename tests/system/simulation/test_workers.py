"""A simulated cluster under faults, whose validation, replication and quorum traffic all go through worker tasks."""

import pytest

from tests.sampling import random_seed
from tests.simulator.cluster_simulation import THROUGH_WORKERS, ClusterPlan, ClusterRun
from tests.simulator.machine.world import World
from tests.support.certificates import Authority


@pytest.mark.always
def test_guarantees_hold_with_tls_between_nodes(tmp_path):
    authority = Authority(has_fixed_sizes=True)
    settings = THROUGH_WORKERS | {
        "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,SSL:SSL,CONTROLLER:SSL",
        "inter.broker.listener.name": "SSL",
        "ssl.keystore.type": "PEM",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": authority.write(tmp_path / "ca.pem"),
    }
    run = ClusterRun(World(random_seed()), ClusterPlan(seconds=10))
    for node in run._scene.nodes:
        listeners = f"{node.given_settings['listeners']},SSL://{node.name}:9094"
        node.configure(
            settings | {"listeners": listeners, "ssl.keystore.location": authority.issue(host=node.name).write(tmp_path / node.name)}
        )

    outcome = run.outcome()

    assert outcome.failure is None, outcome.scenario()
    used = {pool.name for node in run._scene.nodes for pool in node._run._workers.pools if pool.tasks_count}
    assert {"network-SSL", "network-CONTROLLER", "handshake-SSL"} <= used
