"""The exceptions with which a connector controls error handling. Any other exception fails the task."""

from __future__ import annotations

from odradek.base.errors import OdradekError


class RetriableError(OdradekError):
    """A transient error: the same call may succeed later. `retry_s` is the delay before the retry, if known."""

    def __init__(self, message: str, *, retry_s: float | None = None) -> None:
        super().__init__(message)
        self.retry_s = retry_s


class ConnectError(OdradekError):
    """A fatal task error. The task's status shows the message."""


class PositionLost(ConnectError):
    """The connector cannot resume at its stored offset without a gap. The task fails, and is not restarted automatically."""


class PreviousTaskActive(ConnectError):
    """Raised by a source's `open` while its previous task runs, as on an evicted worker. The task retries with the latest offsets."""


class AccessDenied(ConnectError):
    """The connector's owner lacks a permission. `errors.tolerance` never applies."""


class DependencyFailed(ConnectError):
    """A record cannot be processed because the registry, Kafka or a library is unavailable or denies access. The task restarts."""

    def __init__(self, cause: BaseException) -> None:
        super().__init__(f"{cause}. The record is not at fault, so errors.tolerance does not apply")


class ToleranceExceeded(ConnectError):
    """A record has failed, and `errors.tolerance` does not allow skipping it."""

    def __init__(self, cause: BaseException, advice: str = "") -> None:
        message = f"Tolerance exceeded in error handler: {type(cause).__name__}: {cause}"
        super().__init__(f"{message}. {advice}" if advice else message)
