"""A command that may not read a topic's settings says so, instead of showing the topic as if it had none."""

import pytest

from odradek.cli.main import main
from odradek.testing import Kafka


@pytest.mark.parametrize(
    ("line", "shown"),
    [
        ("topic describe orders", "min.insync.replicas unknown"),
        ("topic describe orders -o json", '"min_in_sync": null'),
        ("topic grow orders 2 --dry-run", "would grow"),
        ("tier status", "remote_offsets"),
    ],
)
def test_command_warns_if_settings_cannot_be_read(capsys, line, shown):
    with Kafka() as kafka:
        kafka.create_topic("orders")
        kafka.create_topic("__remote_log_metadata")
        kafka.faults.fail("DescribeConfigs", "TOPIC_AUTHORIZATION_FAILED")
        assert main([*line.split(), "-b", kafka.bootstrap]) == 0
    out, err = capsys.readouterr()
    assert shown in out
    assert 'warning: the settings of topic "orders" cannot be read' in err
