"""Compares the exit codes of a release's commands with today's, against a dead, a denied and a damaged cluster.

`lines` turns the examples of the release's command table into command lines, `clusters` starts the clusters, `runner` runs the lines with
one version of the source, and `comparison` reports the differences. `python -m tools.check_release` is the entry point.
"""
