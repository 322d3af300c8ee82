"""What a handler's exception suggests: a bad record, or a problem of a service. Libraries' errors are recognized without importing them."""

from __future__ import annotations

import errno
from enum import Enum, auto
from typing import Final

from odradek.base.dependency_errors import DependencyUnavailable

_DATA_ERRORS: Final = (LookupError, ValueError, TypeError, AttributeError, ArithmeticError, AssertionError)
# The limit on the causes and group members of an error that are inspected.
_RELATED_ERRORS_MAX: Final = 32
_UNREACHABLE_ERRNOS: Final = (errno.EHOSTUNREACH, errno.EHOSTDOWN, errno.ENETUNREACH, errno.ENETDOWN)
_UNREACHABLE_CLASSES: Final = ("ConnectTimeout", "ConnectTimeoutError", "CannotConnectNowError")
# PEP 249 uses these classes for a lost connection, but drivers also raise them for some invalid values.
_DATABASE_CLASSES: Final = ("OperationalError", "InterfaceError")
_DISCONNECTED_TEXTS: Final = ("connect", "gone away", "EOF detected")
_INTERRUPTED_CLASS_PARTS: Final = ("Connect", "Disconnect", "Timeout", "gaierror")
_SERVICE_UNAVAILABLE: Final = 503
_GATEWAY_STATUSES: Final = (502, 504)


class ErrorKind(Enum):
    """What an exception's class suggests. It matters only where no other record can show whether the service works."""

    CONNECTION = auto()
    DATA = auto()
    OTHER = auto()


def error_kind(error: BaseException) -> ErrorKind:
    """HTTP clients and drivers wrap the OSError of their socket, and a timeout is an OSError too."""
    if any(isinstance(related, OSError | DependencyUnavailable) for related in _related_errors(error)):
        return ErrorKind.CONNECTION
    return ErrorKind.DATA if isinstance(error, _DATA_ERRORS) else ErrorKind.OTHER


def is_unreachable(error: BaseException) -> bool:
    """Whether a service was unavailable, whatever the record contained."""
    for related in _related_errors(error):
        if isinstance(related, ConnectionRefusedError | DependencyUnavailable) or _http_status(related) == _SERVICE_UNAVAILABLE:
            return True
        if type(related).__name__ in _UNREACHABLE_CLASSES or (isinstance(related, OSError) and related.errno in _UNREACHABLE_ERRNOS):
            return True
        if any(kind.__name__ in _DATABASE_CLASSES for kind in type(related).__mro__):
            message = " ".join(part for part in related.args if isinstance(part, str))
            if any(text in message for text in _DISCONNECTED_TEXTS):
                return True
    return False


def is_interrupted(error: BaseException) -> bool:
    """Whether a request got no response, as after a timeout or a reset. A bad record can cause that too."""
    for related in _related_errors(error):
        if _http_status(related) in _GATEWAY_STATUSES:
            return True
        if any(part in kind.__name__ for kind in type(related).__mro__ for part in _INTERRUPTED_CLASS_PARTS):
            return True
    return False


def _http_status(error: BaseException) -> object:
    """As httpx, requests, aiohttp and urllib report it. The error's properties are not evaluated, because they can raise."""
    attributes = vars(error)
    statuses = (getattr(attributes.get("response"), "status_code", None), *map(attributes.get, ("status_code", "status", "code")))
    return next((status for status in statuses if isinstance(status, int)), None)


def _related_errors(error: BaseException) -> list[BaseException]:
    related = [error]
    for candidate in related:
        cause = candidate.__cause__ or candidate.__context__
        if cause is not None:
            related.append(cause)
        if isinstance(candidate, BaseExceptionGroup):
            related.extend(candidate.exceptions)
        del related[_RELATED_ERRORS_MAX:]
    return related
