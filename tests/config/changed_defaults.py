"""The broker and group settings whose default differs from Apache Kafka's on purpose. COMPATIBILITY.md lists them."""

# By name: Kafka's default and ours.
CHANGED_DEFAULTS = {
    "offsets.retention.minutes": ("10080", "2147483647"),
    "queued.max.request.bytes": ("-1", "536870912"),
    "share.auto.offset.reset": ("latest", "earliest"),
    "share.isolation.level": ("read_uncommitted", "read_committed"),
}


def with_our_default(row):
    """Replace the default in a row of Kafka's recorded facts, which has the table, the name, the type and the value."""
    table, name, type_name, value, *rest = row
    if table not in ("broker", "group") or name not in CHANGED_DEFAULTS:
        return row
    kafkas, ours = CHANGED_DEFAULTS[name]
    assert value == f"={kafkas}"
    return [table, name, type_name, f"={ours}", *rest]
