"""Counts the words in the topic `lines` and writes the running counts to `counts`."""

from odradek.streams import Streams

app = Streams("word-count", settings={"bootstrap.servers": "127.0.0.1:9092"})
words = app.stream("lines", value=str).flat_map_values(lambda line: line.lower().split())
words.group_by(lambda word: word).count("word-counts").to("counts")

if __name__ == "__main__":
    app.run()
