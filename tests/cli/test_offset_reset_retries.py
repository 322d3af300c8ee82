"""`odradek connect offsets --reset` retries while the workers rebalance, and fails on other errors."""

from types import SimpleNamespace

import pytest

from odradek.cli.connect.client import as_command_failure
from odradek.cli.connect.offsets import _delete_offsets
from odradek.cli.problems import CommandFailed
from odradek.web.clients.connect import refused


def worker_that_fails_once(status):
    statuses = [status]

    def ask(*_):
        with as_command_failure():
            if statuses:
                raise refused(statuses.pop(), b'{"message": "not now"}')
        return {"message": "reset"}

    return SimpleNamespace(ask=ask)


def test_reset_retries_only_after_a_conflict():
    assert _delete_offsets(worker_that_fails_once(409), "sink") == "reset"
    with pytest.raises(CommandFailed, match="not now"):
        _delete_offsets(worker_that_fails_once(500), "sink")
