"""Finds the points at which the topics of a source add up to a commit of its database, for views, followers and sinks."""
