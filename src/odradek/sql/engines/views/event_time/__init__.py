"""Watermarks: which records are late, which state no record can change any more, and which rows are final."""
