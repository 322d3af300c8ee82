"""Keeps a view, a followed table or a whole source equal in another system, as `CREATE SINK` requests."""
