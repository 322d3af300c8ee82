"""Runs the persistent queries and materialized views of the catalog, and tracks their progress."""
