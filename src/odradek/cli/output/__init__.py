"""Tables, JSON, YAML, colours and progress lines."""
