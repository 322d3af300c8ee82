"""Decodes the files of a log directory into named fields, without a running node and without changing them."""
