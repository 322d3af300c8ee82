"""Writes the result of a SQL query as a file."""
