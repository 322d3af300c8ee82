"""Finds, reads, resends and resolves dead letters, for `odradek dlq` and the console."""
