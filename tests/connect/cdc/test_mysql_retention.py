"""The check's warning about a server that deletes its binlog early. The server is a stub with the documented variables."""

from types import SimpleNamespace

import pytest

from odradek.connect.cdc.mysql.prerequisites import _retention_warnings

AZURE = {"aad_auth_only": "OFF"}


@pytest.mark.parametrize(
    ("service", "seconds", "expected"),
    [
        ({}, 0, []),
        ({}, 60, ["the server retains"]),
        (AZURE, 0, ["Azure deletes a"]),
        (AZURE, 60, ["the server retains"]),
        (AZURE, 86_400, []),
    ],
)
def test_zero_seconds_mean_forever_except_on_azure(service, seconds, expected):
    server = SimpleNamespace(query=lambda text: [])
    warnings = _retention_warnings(server, service | {"binlog_expire_logs_seconds": str(seconds)})
    assert [" ".join(warning.problem.split()[:3]) for warning in warnings] == expected
