"""A schema registry compatible with Confluent's REST API and `_schemas` topic. `core` holds the logic and `routes` the HTTP layer."""
