"""Formats a version for a response, honoring the query parameters `format`, `referenceFormat` and `findTags`."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from starlette.requests import Request

from odradek.base.json_value import JsonObject
from odradek.registry.core.schema_tags import schema_tags_json
from odradek.registry.core.schema_version import SchemaVersion
from odradek.registry.core.subjects import context_of, in_context
from odradek.registry.registry import Registry
from odradek.registry.routes.rights import require_stored_references

QUALIFIED: Final = "qualified"


async def version_json(request: Request, registry: Registry, version: SchemaVersion) -> JsonObject:
    """Build the `Schema` entity. With `referenceFormat=qualified`, referenced subjects include their context."""
    query, content = request.query_params, version.content
    data = version.json()
    data["schema"] = await formatted(request, registry, version, query.get("format", ""))
    if content.references and query.get("referenceFormat", "").lower() == QUALIFIED:
        context = context_of(version.subject)
        qualified = tuple(replace(one, subject=in_context(context, one.subject)) for one in content.references)
        data |= replace(content, references=qualified).json()
    if (wanted := query.getlist("findTags")) and (tags := schema_tags_json(content.schema_type, content.schema, wanted)):
        data["schemaTags"] = tags
    return data


async def formatted(request: Request, registry: Registry, version: SchemaVersion, form: str) -> str:
    """A version's text in a format, which may inline its references. Raises HttpRefusal unless the caller may read those."""
    if form:
        await require_stored_references(request, registry.state, version)
    return await registry.formatted(version, form)
