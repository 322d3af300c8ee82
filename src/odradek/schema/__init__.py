"""Parses, canonicalizes and compares Avro, JSON Schema and Protobuf schemas. All functions are pure."""
