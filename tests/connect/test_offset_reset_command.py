"""`odradek connect offsets --reset` retries only transient errors, and always restores the connector's state."""

from __future__ import annotations

import pytest

from odradek.base.error_codes import ErrorCode
from odradek.cli.connect import offsets
from odradek.cli.problems import CommandFailed
from odradek.client.errors import BrokerError
from odradek.connect.worker.offsets import _failed
from odradek.connect.worker.refusals import not_stopped


class Worker:
    def __init__(self, *errors):
        self.errors, self.requests = list(errors), []

    def ask(self, method, *path):
        self.requests.append(path[-1])
        if method == "DELETE" and self.errors:
            raise CommandFailed(str(self.errors.pop(0)))
        return {"connector": {"state": "RUNNING"}, "message": "reset"}


def test_permanent_error_ends_the_command_and_the_connector_resumes():
    worker = Worker(_failed("o", BrokerError(ErrorCode.GROUP_AUTHORIZATION_FAILED, "o")))
    with pytest.raises(CommandFailed):
        offsets._reset(worker, "o")
    assert worker.requests == ["status", "stop", "offsets", "resume"]


def test_reset_waits_for_the_tasks_to_stop():
    worker = Worker(not_stopped("o"), _failed("o", BrokerError(ErrorCode.NON_EMPTY_GROUP, "o")))
    assert offsets._reset(worker, "o") == "reset"
    assert worker.requests == ["status", "stop", "offsets", "offsets", "offsets", "resume"]
