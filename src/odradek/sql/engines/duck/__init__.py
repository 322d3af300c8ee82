"""Runs DuckDB in child processes, and converts between the engine's values and Arrow."""
