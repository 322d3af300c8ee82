"""The Connect worker: joins its group, and runs the connectors and tasks assigned to it."""
