from odradek.streams import Streams


def word_count():
    app = Streams("shop")
    app.stream("lines", value=str).flat_map_values(str.split).group_by(lambda word: word).count("word-counts").to("counts")
    return app


def test_words_are_counted():
    with word_count().test() as driver:
        driver.send("lines", "to be or not to be")
        assert driver.table("word-counts") == {"to": 2, "be": 2, "or": 1, "not": 1}
        assert driver.read_pairs("counts") == [("to", 1), ("be", 1), ("or", 1), ("not", 1), ("to", 2), ("be", 2)]
        last = driver.read_raw("shop-word-counts-changelog")[-1]
        assert (last.key, last.value) == (b"be", (2).to_bytes(8))


def test_the_repartition_topic_separates_two_sub_topologies():
    first, second = word_count().topology().sub_topologies()
    assert (first.source_topics, first.sink_topics) == (("lines",), ("shop-word-counts-repartition",))
    assert second.repartition_sources == {"shop-word-counts-repartition": None}
    assert second.changelogs == {"word-counts": "shop-word-counts-changelog"}
