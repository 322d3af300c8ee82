"""Runs the statements of sinks, which keep a copy of a relation in another system through a connector."""
