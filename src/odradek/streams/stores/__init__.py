"""State stores: typed access, caching and changelog records, on top of a byte-level backend."""
