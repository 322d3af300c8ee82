"""Computes all rows of a node, in DuckDB wherever its result is identical to that of Python."""
