"""`large_state.py APPLICATION_ID SOURCE SINK SETTINGS_AS_JSON`: stores 10 kB for each key, and outputs the process's resident memory."""

import json
import resource
import sys
from pathlib import Path

from odradek.streams import Streams

VALUE_BYTES = 10_000


def resident_bytes(value):
    """`ru_maxrss` would include the peak of the test process, from which this one was forked."""
    return str(int(Path("/proc/self/statm").read_text().split()[1]) * resource.getpagesize())


if __name__ == "__main__":
    application_id, source, sink, settings = sys.argv[1:]
    app = Streams(application_id, json.loads(settings))
    records = app.stream(source, partitioner="unchecked")
    table = records.group_by_key().aggregate(bytes, lambda value, old: value * VALUE_BYTES, "large", value=bytes)
    table.to_stream().map_values(resident_bytes).to(sink, value=str)
    app.run()
