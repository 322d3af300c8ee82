"""Keeps the topics of a CDC source equal to their tables. `repairs.py` is the entry point, and `job.py` explains the steps."""
