"""Confluent REST Proxy's error codes. The first three digits of a code are its HTTP status."""

from __future__ import annotations

from typing import Final, final

from odradek.base.dependency_errors import dependency_failure
from odradek.base.error_codes import ErrorCode
from odradek.base.errors import OdradekError
from odradek.client.errors import AuthenticationFailed, BrokerError, ClientError, CredentialsRejected
from odradek.serde.errors import RegistryRefused, SerdeError

KAFKA_BAD_REQUEST: Final = 40002
NOT_AUTHENTICATED: Final = 40101
NOT_AUTHORIZED: Final = 40301
TOPIC_NOT_FOUND: Final = 40401
PARTITION_NOT_FOUND: Final = 40402
CONSUMER_NOT_FOUND: Final = 40403
FORMAT_MISMATCH: Final = 40601
DESERIALIZATION_FAILED: Final = 40801
CONSUMER_EXISTS: Final = 40902
ILLEGAL_STATE: Final = 40903
KEY_SCHEMA_MISSING: Final = 42201
VALUE_SCHEMA_MISSING: Final = 42202
INVALID_CONSUMER_CONFIG: Final = 42204
INVALID_SCHEMA: Final = 42205
SERIALIZATION_FAILED: Final = 42207
KAFKA_ERROR: Final = 50002
KAFKA_RETRIABLE_ERROR: Final = 50003

_BY_KAFKA_CODE: Final[dict[int, int]] = {
    ErrorCode.TOPIC_AUTHORIZATION_FAILED: NOT_AUTHORIZED,
    ErrorCode.GROUP_AUTHORIZATION_FAILED: NOT_AUTHORIZED,
    ErrorCode.CLUSTER_AUTHORIZATION_FAILED: NOT_AUTHORIZED,
    ErrorCode.UNKNOWN_TOPIC_OR_PARTITION: TOPIC_NOT_FOUND,
    ErrorCode.INVALID_TOPIC_EXCEPTION: KAFKA_BAD_REQUEST,
    ErrorCode.INVALID_RECORD: KAFKA_BAD_REQUEST,
    ErrorCode.INVALID_TIMESTAMP: KAFKA_BAD_REQUEST,
    ErrorCode.MESSAGE_TOO_LARGE: 413,
}


@final
class RestError(OdradekError):
    """`details` are further members of the response."""

    def __init__(self, code: int, message: str, **details: object) -> None:
        super().__init__(message)
        self.code, self.details = code, details
        self.status = code if code < 1_000 else code // 100

    def as_json(self) -> dict[str, object]:
        # A message may quote a lone surrogate from the request.
        return {"error_code": self.code, "message": str(self).encode(errors="backslashreplace").decode(), **self.details}

    def at(self, position: int) -> RestError:
        """This error, as the reason why a whole request was rejected."""
        message = f"record {position}: {self}; no record was written"
        return RestError(self.code, message, record=position, **self.details, written=[], unknown=[])


def rest_error(error: OdradekError) -> RestError:
    match error:
        case RestError():
            return error
        case CredentialsRejected():
            code = NOT_AUTHENTICATED
        case BrokerError() if error.code in _BY_KAFKA_CODE:
            code = _BY_KAFKA_CODE[error.code]
        case RegistryRefused() if error.refusal.status in (401, 403):
            code = NOT_AUTHORIZED
        case AuthenticationFailed():
            code = 503
        case _ if dependency_failure(error):
            code = 503
        case RegistryRefused() if error.refusal.status == 422:
            code = INVALID_SCHEMA
        case SerdeError():
            code = SERIALIZATION_FAILED
        case _:
            code = KAFKA_RETRIABLE_ERROR if isinstance(error, ClientError) and error.retriable else KAFKA_ERROR
    return RestError(code, str(error))
