"""What the formats need from a schema registry, over HTTP or in memory."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Protocol, final
from uuid import UUID

from odradek.schema import avro, json_schema, protobuf
from odradek.schema.parsed_schema import InvalidSchema, ParsedSchema, SchemaType
from odradek.serde.errors import RegistryRefused, refusal_error
from odradek.serde.evolution import VERSIONS_MAX, RegistrySubjects
from odradek.serde.registered_schema import Refusal, RegisteredSchema, Schema
from odradek.serde.registry_client import RegistryClient, registry_path, schema_in_response
from odradek.serde.writer import latest_schema
from odradek.sql.errors import SqlError


class SchemaRegistry(Protocol):
    """A lookup returns None only if the registry reports that there is no such schema. Any other failure raises `RegistryError`."""

    def schema(self, schema_id: int | UUID) -> Schema | None: ...

    def latest(self, subject: str) -> RegisteredSchema | None: ...

    def versions(self, subject: str) -> Sequence[Schema]:
        """Return the versions, newest first."""

    def schema_types(self, subject: str) -> Mapping[int, SchemaType]:
        """Return the type of each schema id of the subject. Records can still have the id of a soft-deleted version."""

    def referenced(self, schema: Schema) -> Mapping[str, Schema]: ...

    def check(self, subject: str, schema: Schema) -> None:
        """Raise `SqlError` if `register` would reject the schema as incompatible."""

    def may_register(self, subject: str) -> bool:
        """False if the user is known to lack the permission."""

    def register(self, subject: str, schema: Schema) -> int: ...

    def delete_subject(self, subject: str) -> None:
        """Soft-delete a subject, if it exists."""


def _incompatible(subject: str, reasons: list[str]) -> SqlError:
    return SqlError(
        "Could not register schema for topic: Schema being registered is incompatible with an earlier schema "
        f'for subject "{subject}": {"; ".join(reasons)[:2000]}',
        hint="Write to another topic, or change the subject's compatibility level.",
    )


@final
class HttpRegistry:
    """`settings` are those of `RegistryClient`."""

    def __init__(self, url: str, settings: Mapping[str, Any] | None = None) -> None:
        self._client = RegistryClient(url, settings)
        self.versions = RegistrySubjects(self._client).versions

    def close(self) -> None:
        self._client.close()

    def _request(self, method: str, path: str, body: object = None) -> Any:
        """Return None if the subject, version or schema does not exist. A plain 404 from a wrong URL is an error."""
        response = self._client.ask(method, path, body)
        if not isinstance(response, Refusal):
            return response
        if response.code in (40401, 40402, 40403, 40404):
            return None
        raise refusal_error(f"the schema registry rejected {method} {path}", response)

    def schema(self, schema_id: int | UUID) -> Schema | None:
        try:
            return self._client.schema(schema_id).schema
        except RegistryRefused as error:
            if error.refusal.code == 40403:
                return None
            raise

    def subjects_of(self, schema_id: int | UUID) -> list[str]:
        if isinstance(schema_id, UUID):
            ids = self._request("GET", f"/schemas/guids/{schema_id}/ids") or []
            return [subject for one in ids for subject in self.subjects_of(one["id"])]
        return self._request("GET", f"/schemas/ids/{schema_id}/subjects?deleted=true") or []

    def latest(self, subject: str) -> RegisteredSchema | None:
        return latest_schema(self._client, subject)

    def schema_types(self, subject: str) -> Mapping[int, SchemaType]:
        path = registry_path("subjects", subject, "versions")
        numbers = sorted(self._request("GET", f"{path}?deleted=true") or ())[-VERSIONS_MAX:]
        responses = [self._request("GET", f"{path}/{number}?deleted=true") for number in numbers]
        return {response["id"]: schema_in_response(response).schema.schema_type for response in responses if response is not None}

    def referenced(self, schema: Schema) -> Mapping[str, Schema]:
        return self._client.referenced(schema)

    def check(self, subject: str, schema: Schema) -> None:
        if self._request("POST", registry_path("subjects", subject), schema.as_json()) is not None:
            return
        path = registry_path("compatibility", "subjects", subject, "versions", "latest") + "?verbose=true"
        response = self._request("POST", path, schema.as_json())
        if response is not None and not response["is_compatible"]:
            raise _incompatible(subject, response.get("messages") or [])

    def may_register(self, subject: str) -> bool:
        return True

    def register(self, subject: str, schema: Schema) -> int:
        # The client's `register` caches, so it would skip a subject that has been deleted since.
        path = registry_path("subjects", subject, "versions")
        response = self._client.ask("POST", path, schema.as_json())
        if isinstance(response, Refusal):
            if response.status == 409:
                raise _incompatible(subject, [response.message])
            raise refusal_error(f"the schema was not registered as {subject}", response)
        return int(response["id"])

    def delete_subject(self, subject: str) -> None:
        self._request("DELETE", registry_path("subjects", subject))


@final
class MemoryRegistry:
    """The registry of `odradek sql test`. Subjects are BACKWARD compatible if `checks_compatibility` is set."""

    def __init__(self, *, checks_compatibility: bool = True) -> None:
        self._checks_compatibility = checks_compatibility
        self._schemas: dict[int, Schema] = {}
        self._subjects: dict[str, list[int]] = {}

    def schema(self, schema_id: int | UUID) -> Schema | None:
        return self._schemas.get(schema_id) if isinstance(schema_id, int) else None

    def latest(self, subject: str) -> RegisteredSchema | None:
        ids = self._subjects.get(subject)
        return RegisteredSchema(self._schemas[ids[-1]], ids[-1], subject=subject, version=len(ids)) if ids else None

    def referenced(self, schema: Schema) -> Mapping[str, Schema]:
        found: dict[str, Schema] = {}
        for reference in schema.references:
            inner = self._schemas[self._subjects[reference.subject][reference.version - 1]]
            reached = {**self.referenced(inner), reference.name: inner}
            found |= {name: referred for name, referred in reached.items() if name not in found}
        return found

    def versions(self, subject: str) -> Sequence[Schema]:
        return [self._schemas[each] for each in reversed(self._subjects.get(subject, []))]

    def schema_types(self, subject: str) -> Mapping[int, SchemaType]:
        return {schema_id: self._schemas[schema_id].schema_type for schema_id in self._subjects.get(subject, [])}

    def _parsed(self, schema: Schema) -> ParsedSchema:
        module = {SchemaType.AVRO: avro, SchemaType.JSON: json_schema, SchemaType.PROTOBUF: protobuf}[schema.schema_type]
        try:
            parsed: ParsedSchema = module.parse(
                schema.text, {name: one.text for name, one in self.referenced(schema).items()}, is_new=False
            )
        except InvalidSchema as error:
            raise SqlError(f"Could not register schema for topic: {error}") from error
        return parsed

    def check(self, subject: str, schema: Schema) -> None:
        ids = self._subjects.get(subject, [])
        if not self._checks_compatibility or not ids or any(self._schemas[each] == schema for each in ids):
            return
        latest = self._schemas[ids[-1]]
        if latest.schema_type != schema.schema_type:
            raise _incompatible(subject, [f"the subject has the type {latest.schema_type}"])
        if differences := self._parsed(schema).differences_from(self._parsed(latest)):
            raise _incompatible(subject, [difference.explanation for difference in differences])

    def may_register(self, subject: str) -> bool:
        return True

    def register(self, subject: str, schema: Schema, schema_id: int | None = None) -> int:
        """`schema_id` chooses the id, as an import does."""
        self.check(subject, schema)
        if schema_id is None:
            schema_id = next((each for each, known in self._schemas.items() if known == schema), max(self._schemas, default=0) + 1)
        self._schemas[schema_id] = schema
        if schema_id not in self._subjects.setdefault(subject, []):
            self._subjects[subject].append(schema_id)
        return schema_id

    def delete_subject(self, subject: str) -> None:
        self._subjects.pop(subject, None)
