"""Runs a task, which moves records between Kafka and a connector. `launching` gives it a thread or a process."""
