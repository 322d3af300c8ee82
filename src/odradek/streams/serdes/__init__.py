"""Serdes convert keys and values to bytes and back."""
