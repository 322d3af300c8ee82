"""Applies Kafka's ACLs to connectors and their owners."""
