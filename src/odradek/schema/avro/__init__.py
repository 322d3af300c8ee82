"""Parses and canonicalizes Avro schemas, and checks their compatibility. The entry point is `parse`."""

from odradek.schema.avro.avro_schema import parse as parse
