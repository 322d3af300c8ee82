"""Readers for the export formats of other schema registries."""
