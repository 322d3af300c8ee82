"""Gives a subscription or EMIT CHANGES the current rows of a relation, and then its changes."""
