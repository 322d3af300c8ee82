"""The cost of following a database: compared with a logical subscriber in `__main__`, and at full size in `large`."""
