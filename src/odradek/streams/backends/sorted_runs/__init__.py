"""Collects scattered writes to a large SQLite table in sorted runs, and merges those into the table in key order."""
