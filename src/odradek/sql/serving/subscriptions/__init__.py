"""Subscriptions to a materialized view or a followed table: a snapshot, and then one batch per commit.

One `reader` per view writes its changes to a `change_log`, and publishes a point at each commit. It gets both from `table_commits` for a
followed table, and otherwise from `topic_commits`. A `subscriber` holds only the last point that it has sent, and reads the log at its
client's pace.
"""
