"""Ordinary SQL over topics, streams and tables. A query reads up to the current end of its sources and then finishes.

`queries` writes the bound tree of a SELECT in DuckDB's SQL, and DuckDB plans and executes that. The
translation has only generated names, encoded literals and fixed function names, so a statement cannot reach DuckDB's other features.
"""
