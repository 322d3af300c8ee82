"""Continuous backup of a cluster to a bucket, and the reading of its points (docs/internals/backup.md)."""
