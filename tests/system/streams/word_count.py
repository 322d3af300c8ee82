"""`word_count.py APPLICATION_ID SOURCE SINK SETTINGS_AS_JSON`: the topology of ../conformance/clients/streams/WordCount.java."""

import json
import sys

from odradek.streams import Streams

if __name__ == "__main__":
    application_id, source, sink, settings = sys.argv[1:]
    app = Streams(application_id, json.loads(settings))
    words = app.stream(source, value=str).peek(lambda line: None).flat_map_values(str.split)
    counts = words.group_by(lambda word: word, key=str, value=str, name="words").count("counts")
    counts.to_stream().map_values(str).to(sink, value=str)
    app.run()
