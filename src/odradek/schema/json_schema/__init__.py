"""JSON Schema support. The entry point is `parse` in `schema.py`, and the compatibility rules start in `rules.py`."""

from odradek.schema.json_schema.schema import JsonSchema, parse

__all__ = ["JsonSchema", "parse"]
