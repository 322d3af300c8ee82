"""What `key=` and `value=` mean. The clients, workers, Streams and the test fixtures all resolve them here."""
