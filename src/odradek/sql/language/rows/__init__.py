"""Decodes the records of a stream or table, and change events, into rows."""
