"""Serialization formats: converting between record bytes and rows."""
