"""Decides which tasks exist and which member runs each, and encodes that as Kafka Streams does. Nothing here performs I/O."""
