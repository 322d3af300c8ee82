"""Exceptions, classified by who is at fault. Decision logic returns expected errors as `ErrorCode` values instead of raising."""

from __future__ import annotations

from odradek.base.error_codes import ErrorCode


class OdradekError(Exception):
    """The base class of all exceptions that Odradek raises deliberately."""

    def __reduce__(self) -> tuple[object, ...]:
        # By default, `pickle` and `copy` call the constructor with the message, but most constructors take other arguments.
        return _restore_error, (type(self), self.args), vars(self)


def _restore_error(kind: type[OdradekError], arguments: tuple[object, ...]) -> OdradekError:
    error = kind.__new__(kind)
    error.args = arguments
    return error


class ProtocolViolation(OdradekError):
    """The peer sent truncated, oversized or malformed data, or otherwise violated the protocol."""


class Misuse(OdradekError):
    """The caller broke the contract of a function."""


class InvalidInput(OdradekError):
    """A user's file, filter or range cannot be used. `remedy` describes what to change."""

    def __init__(self, what: str, remedy: str | None = None) -> None:
        super().__init__(what)
        self.remedy = remedy


class ExplainedError(OdradekError):
    """An error for a user, with one sentence each on what happened, why (if known) and what to do."""

    def __init__(self, what: str, *, why: str | None = None, help_line: str | None = None) -> None:
        super().__init__(what)
        self.what = what
        self.why = why
        self.help_line = help_line

    def described(self) -> str:
        return described(self.what, self.why, self.help_line)


class UsageError(ExplainedError):
    """An argument or a file that it names is invalid. Commands exit with 2."""


def described(what: str, why: str | None = None, help_line: str | None = None) -> str:
    """Format an error for stderr."""
    lines = [f"error: {what}"]
    if why:
        lines.append(f"  why:  {why}")
    if help_line:
        lines.append(f"  help: {help_line}")
    return "\n".join(lines)


def invalid_line(file_name: str, line: int, what: str, remedy: str) -> InvalidInput:
    return InvalidInput(f"{file_name}, line {line}: {what}", remedy)


class StartRefused(OdradekError):
    """The node cannot start: an invalid setting, a port in use, or a locked or foreign directory. Operators read the message."""


class SettingError(StartRefused):
    """A setting is unknown, has a value that is not allowed, or contradicts another."""


class UnknownSetting(SettingError):
    """No setting has this name. `meant` is the one of which it is probably a typo."""

    def __init__(self, name: str, meant: str | None) -> None:
        super().__init__(name, meant)
        self.name, self.meant = name, meant

    def __str__(self) -> str:
        return f"there is no setting {self.name!r}" + (f"; did you mean {self.meant}?" if self.meant else "")


class StorageFailure(OdradekError):
    """A log directory failed: requests for its partitions get KAFKA_STORAGE_ERROR."""


class NodeMustEnd(StorageFailure):
    """The node must exit because it can no longer keep its guarantees."""


class CorruptRecords(OdradekError):
    """A record batch is malformed or fails its checksum."""


class TooMuchToOpen(CorruptRecords):
    """The decompressed data exceeds the reader's size limit."""


class OversizedRecord(OdradekError):
    """A record in a compressed batch exceeds the topic's `max.decompressed.message.bytes`. The batch is intact."""


class RequestRefused(OdradekError):
    """Fails a request with a Kafka error code. `broker.dispatch` converts it to the API's response."""

    def __init__(self, code: ErrorCode, message: str | None = None) -> None:
        super().__init__(message or code.name)
        self.code = code
        self.message = message
