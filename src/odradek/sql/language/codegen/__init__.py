"""Generates Python functions from typed expressions."""
