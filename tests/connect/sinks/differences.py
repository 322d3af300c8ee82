"""Runs a sink without a worker, and collects the differences that it reports."""

from odradek.connect import ConnectRecord, try_sink
from odradek.connect.data.target_differences import reporting_differences


def record(offset, key, value, schema=None, topic="t", **more):
    return ConnectRecord(topic, value, key, partition=0, offset=offset, timestamp=offset, value_schema=schema, **more)


def event(operation, row):
    before, after = (row, None) if operation == "d" else (None, row)
    return {"before": before, "after": after, "op": operation, "source": {}}


def written(sink, config, *batches):
    """The errors of the rejected records, and the details of the differences by their kind."""
    differences = {}
    with reporting_differences(lambda difference, _, detail: differences.setdefault(difference, detail)):
        run = try_sink(sink, config, *batches)
    return [str(error) for _, error in run.reported], differences
