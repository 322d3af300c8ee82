"""Carries event time through a topology, without I/O. docs/internals/watermarks.md has the design."""
