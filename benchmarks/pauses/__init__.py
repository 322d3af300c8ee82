"""Measures how long each API, at its largest ordinary size, delays the writes of another client."""
