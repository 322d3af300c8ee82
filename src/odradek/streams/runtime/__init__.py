"""Runs a topology against a Kafka cluster: group membership, tasks, commits, restoration and worker processes."""
