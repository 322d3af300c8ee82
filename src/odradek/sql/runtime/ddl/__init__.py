"""Turns a statement that changes the catalog into a command."""
