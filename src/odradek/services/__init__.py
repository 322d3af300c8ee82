"""Group membership and state topics for services such as the schema registry and the Connect worker."""
