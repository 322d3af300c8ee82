"""Connect's data model: records, and the schemas of their keys, values and headers."""
