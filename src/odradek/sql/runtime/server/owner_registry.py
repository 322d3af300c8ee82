"""The schema registry as one Kafka user may use it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import final
from uuid import UUID

from odradek.schema.parsed_schema import SchemaType
from odradek.security.acl import AclOperation
from odradek.security.sentences import who
from odradek.serde.errors import RegistryUnavailable
from odradek.serde.registered_schema import RegisteredSchema, Schema
from odradek.sql.language.formats.registry import HttpRegistry
from odradek.web.access.caller import Caller


@final
class OwnerRegistry:
    """Implements `SchemaRegistry`. `own` acts for the user, and `service` for the server.

    The subjects of a persistent query's internal topics start with its `application_id`, and belong to the server. A denial is a
    RegistryUnavailable, so a query fails and does not skip the record.
    """

    def __init__(self, caller: Caller, own: HttpRegistry, service: HttpRegistry, application_id: str | None) -> None:
        self._caller = caller
        self._own = own
        self._service = service
        self._application_id = application_id

    def _is_internal(self, subject: str) -> bool:
        return self._application_id is not None and subject.startswith(f"{self._application_id}-")

    def _client(self, operation: AclOperation, subject: str) -> HttpRegistry:
        """The registry checks this too, but the client has a cache."""
        if self._is_internal(subject):
            return self._service
        if not self._caller.allows_subject(operation, subject):
            self._caller.audit(operation.name, "SUBJECT", subject, allowed=False)
            raise RegistryUnavailable(f"{who(self._caller.principal)} needs {operation.name.title()} on the topic of the subject {subject}")
        return self._own

    def schema(self, schema_id: int | UUID) -> Schema | None:
        if self._application_id is not None and any(map(self._is_internal, self._service.subjects_of(schema_id))):
            return self._service.schema(schema_id)
        found = self._own.schema(schema_id)
        if found is None and self._application_id is not None and self._service.schema(schema_id) is not None:
            # Older registries report a schema that the user may not read as missing.
            raise RegistryUnavailable(f"the schema registry denies {who(self._caller.principal)} the schema {schema_id}")
        return found

    def latest(self, subject: str) -> RegisteredSchema | None:
        return self._client(AclOperation.READ, subject).latest(subject)

    def versions(self, subject: str) -> Sequence[Schema]:
        if not subject.endswith(("-key", "-value")):
            # Only the registry knows which topics use a subject that is named after a record. This call is never cached.
            return (self._service if self._is_internal(subject) else self._own).versions(subject)
        return self._client(AclOperation.READ, subject).versions(subject)

    def schema_types(self, subject: str) -> Mapping[int, SchemaType]:
        return self._client(AclOperation.READ, subject).schema_types(subject)

    def referenced(self, schema: Schema) -> Mapping[str, Schema]:
        return self._own.referenced(schema)

    def check(self, subject: str, schema: Schema) -> None:
        self._client(AclOperation.READ, subject).check(subject, schema)

    def may_register(self, subject: str) -> bool:
        return self._is_internal(subject) or self._caller.allows_subject(AclOperation.WRITE, subject)

    def register(self, subject: str, schema: Schema) -> int:
        return self._client(AclOperation.WRITE, subject).register(subject, schema)

    def delete_subject(self, subject: str) -> None:
        self._client(AclOperation.DELETE, subject).delete_subject(subject)
