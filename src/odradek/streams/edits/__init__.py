"""Compares a program with the state that an earlier version of it has left. Nothing here does I/O."""
