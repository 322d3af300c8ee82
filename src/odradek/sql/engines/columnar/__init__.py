"""Copies of views and captured tables as Arrow columns. A query brings a copy up to date before it reads it."""
