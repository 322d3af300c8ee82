"""Selects records by range and by content, for the command line and the console."""
