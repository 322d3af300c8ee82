"""The task core and the operators that it runs. Nothing here knows about Kafka connections."""
