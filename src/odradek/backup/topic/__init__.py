"""Restores one topic of a point into a running cluster, as a client. `restore.py` has the steps."""
