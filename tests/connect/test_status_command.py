"""`odradek connect status` prints a task's whole reason, because it ends with the remedy."""

import pytest

from odradek.cli.connect.client import ConnectClient
from odradek.cli.main import main


@pytest.mark.parametrize("state", ["FAILED", "RUNNING"])
@pytest.mark.parametrize("reason", ["It is short.", "It is long. " * 30 + "Set tls.ca.file."], ids=["short", "long"])
def test_the_whole_reason_is_printed_once(monkeypatch, capsys, state, reason):
    task = {"id": 0, "state": state, "worker_id": "w", "trace": reason}
    status = {"type": "sink", "connector": {"state": "RUNNING", "worker_id": "w"}, "tasks": [task]}
    monkeypatch.setattr(ConnectClient, "ask", lambda *_: status)
    main(["connect", "status", "out", "--url", "http://127.0.0.1:1"])
    assert capsys.readouterr().out.count(reason) == 1
