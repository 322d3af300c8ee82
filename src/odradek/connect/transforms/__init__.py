"""Single message transformations (SMTs) and predicates, which run between the converters and the connector."""
