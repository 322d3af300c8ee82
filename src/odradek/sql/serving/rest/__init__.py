"""The HTTP API of ksqlDB."""
