"""The worker's state stores: the three internal topics, or memory."""
