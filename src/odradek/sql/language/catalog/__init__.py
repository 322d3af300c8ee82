"""The streams, tables, types and persistent queries that statements have defined. Everything here is immutable."""
