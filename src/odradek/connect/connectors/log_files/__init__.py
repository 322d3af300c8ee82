"""Finds log files and follows them through rotations, for the file source."""
