"""Compares schemas with the versions of a subject, and plans registrations."""
