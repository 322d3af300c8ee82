"""Sends the same generated request sequences to Apache Kafka and to Odradek, and compares the responses. See `__main__`."""
