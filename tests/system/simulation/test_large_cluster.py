"""A small sample of `python -m tests.simulator.large_cluster`, with decisions that span several batches."""

import gc

from odradek.broker.quorum import committed_metadata, controller_driver
from tests.simulator import large_cluster


def test_cluster_survives_a_registration_storm_a_lost_rack_and_a_rolling_restart(monkeypatch, capsys):
    monkeypatch.setattr(committed_metadata, "SLICE_RECORDS_MAX", 3)
    monkeypatch.setattr(controller_driver, "SLICE_RECORDS_MAX", 3)
    monkeypatch.setattr(controller_driver, "UNSLICED_RECORDS_MAX", 3)

    code = large_cluster.main(["--brokers", "6", "--batch", "2", "--seed", "1"])
    gc.collect()

    output = capsys.readouterr().out
    assert code == 0, output
    assert "acknowledged records" in output
