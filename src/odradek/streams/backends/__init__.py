"""Persistent storage for the stores of a task: sqlite3 by default, or RocksDB."""
