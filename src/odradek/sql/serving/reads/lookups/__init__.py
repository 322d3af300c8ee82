"""Finds the keys and index ranges that spare a read a scan."""
