"""Converters translate between the bytes in Kafka and Connect values with schemas."""
