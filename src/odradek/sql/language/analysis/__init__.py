"""The rules that a streaming SELECT must follow: name resolution, join conditions and grouping."""
