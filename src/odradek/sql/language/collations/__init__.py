"""Compares and sorts text as a collation of a source database does. `known` is the entry point."""
