"""Runs a task, which moves records between Kafka and a connector, in a dedicated thread or process."""
