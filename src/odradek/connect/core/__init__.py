"""The worker's pure logic: state replayed from the internal topics, task assignment and retry policy. It does no I/O."""
