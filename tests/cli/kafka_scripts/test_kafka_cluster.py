"""`odradek kafka-cluster list-endpoints`, whose table has the port of the node and is in no transcript."""

from __future__ import annotations

import pytest

from odradek.cli.main import main
from odradek.testing import Kafka


def test_endpoints_stand_in_the_columns_of_apache_kafkas_tool(kafka: Kafka, capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["kafka-cluster", "list-endpoints", "--bootstrap-server", kafka.bootstrap]) == 0

    host, _, port = kafka.bootstrap.rpartition(":")
    assert capsys.readouterr().out.splitlines() == [
        "ID         HOST      PORT       RACK       STATE      ENDPOINT_TYPE  ",
        f"1          {host} {port:<10} null       unfenced   broker         ",
    ]


@pytest.mark.parametrize(
    "words", [["--bootstrap-server", "127.0.0.1:1"], ["nothing"], ["cluster-id"], ["unregister", "--bootstrap-server", "127.0.0.1:1"]]
)
def test_command_that_is_not_whole_is_refused(words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["kafka-cluster", *words]) == 1
    assert "kafka-cluster --help" in capsys.readouterr().err
