"""The pure parts of concurrent processing. Streams and share consumers use them too."""
