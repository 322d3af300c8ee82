"""Tells whether two Avro schemas encode a column alike. A Spark definition includes this function, so it can use only `json`."""

import json
from typing import Any


def field_meanings(schema_text: str, has_events: bool) -> dict[str, str]:
    """What the values of each field of a row mean. Avro itself would read a decimal with another scale without an error."""

    def without_null(schema: Any) -> Any:
        return next(branch for branch in schema if branch != "null") if isinstance(schema, list) else schema

    def meaning(schema: Any) -> str:
        schema = without_null(schema)
        if isinstance(schema, str):
            return "int" if schema == "long" else schema
        if schema["type"] == "array":
            return "array of " + meaning(schema["items"])
        if schema.get("logicalType") == "decimal":
            return f"decimal with scale {schema.get('scale', 0)}"
        name: str = schema.get("connect.name", "")
        if schema["type"] == "record" and not name.startswith("io.debezium."):
            return str({field["name"]: meaning(field["type"]) for field in schema["fields"]})
        return "string" if schema["type"] == "string" else name or schema.get("logicalType") or meaning(schema["type"])

    row = json.loads(schema_text)
    if has_events:
        # `before` defines the type, and `after` refers to it.
        row = without_null(row["fields"][0]["type"])
    return {field["name"]: meaning(field["type"]) for field in row["fields"]}
