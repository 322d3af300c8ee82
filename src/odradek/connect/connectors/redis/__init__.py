"""The Redis connectors: a sink for strings, hashes, streams and collections, and sources for streams and keys."""
