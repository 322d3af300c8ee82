"""The errors that pages report to the user."""

from __future__ import annotations

from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.client import BrokerError, ConnectionLost, NoBrokersAvailable, OperationTimedOut, UnsupportedByBroker
from odradek.serde.errors import RegistryRefused, RegistryUnreachable

_MISSING: Final = frozenset({ErrorCode.UNKNOWN_TOPIC_OR_PARTITION, ErrorCode.INVALID_TOPIC_EXCEPTION, ErrorCode.GROUP_ID_NOT_FOUND})


@final
class Failure(OdradekError):
    """A request failed. `title` states what happened, `detail` why or what to do, and `command` is a command line that helps."""

    def __init__(self, title: str, detail: str = "", *, status: int = 400, command: str = "") -> None:
        super().__init__(f"{title}: {detail}" if detail else title)
        self.title = title
        self.detail = detail
        self.status = status
        self.command = command


def failure_of(error: OdradekError, doctor_command: str = "") -> Failure:
    """Describe an error of a client for the user. `doctor_command` diagnoses the cluster's connection."""
    if isinstance(error, Failure):
        return error
    if isinstance(error, NoBrokersAvailable | ConnectionLost | OperationTimedOut):
        return Failure("The cluster is not responding", str(error), status=503, command=doctor_command)
    if isinstance(error, RegistryUnreachable):
        return Failure("The schema registry is not responding", str(error), status=503)
    if isinstance(error, RegistryRefused) and error.refusal.status in (401, 403):
        return Failure("The schema registry denied access", str(error), status=403)
    if isinstance(error, UnsupportedByBroker):
        return Failure("The cluster does not support this", str(error), status=501)
    if isinstance(error, BrokerError):
        if error.name.endswith("AUTHORIZATION_FAILED"):
            return Failure("Your ACLs do not allow this", str(error), status=403)
        if error.code in _MISSING:
            return Failure("Not found" if error.code != ErrorCode.INVALID_TOPIC_EXCEPTION else "Invalid topic", str(error), status=404)
        return Failure("The cluster rejected the request", str(error))
    return Failure("The request failed", str(error))
