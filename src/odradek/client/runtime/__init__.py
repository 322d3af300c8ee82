"""Task, clock and wake-up helpers that the producer and the consumer share."""
