"""The REST API, with one module per group of routes."""
