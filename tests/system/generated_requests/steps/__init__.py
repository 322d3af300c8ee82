"""The request generators, one module for each family of APIs. Each learns the current state from Kafka's responses."""
