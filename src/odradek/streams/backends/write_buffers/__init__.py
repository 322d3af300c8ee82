"""Keeps the latest writes of a store in memory, and stores each commit's writes as one block instead of one row per key."""
