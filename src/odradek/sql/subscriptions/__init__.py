"""Subscriptions to a materialized view or a followed table: a snapshot, and then one batch per commit.

One `reader` per view follows its topic into a `change_log`, and publishes a point at each of the `commits`. A `subscriber` holds only
the last point that it has sent, and reads the log at its client's pace.
"""
