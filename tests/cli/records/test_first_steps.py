"""`produce` reads a nested array, and `consume` finds the topic of a view."""

from odradek.cli.main import main


def test_consume_suggests_the_upper_case_topic_of_a_view(node, work, capsys):
    work.create_topic("UNITS", 1)

    for topic, is_suggested in (("units", True), ("dozens", False)):
        assert main(["consume", topic, "-e", "-b", f"127.0.0.1:{node.port}"]) == 1
        assert (f"did you mean {topic.upper()}?" in capsys.readouterr().err) is is_suggested


def test_records_can_come_from_a_nested_array(node, work, tmp_path, capfd):
    work.create_topic("places", 1)
    file = tmp_path / "places.geojson"
    file.write_text('{"type": "FeatureCollection", "features": [{"id": 1}, {"id": 2}]}')

    assert main(["produce", "places", str(file), "--records-from", "features", "-b", f"127.0.0.1:{node.port}"]) == 0

    assert main(["consume", "places", "-e", "-b", f"127.0.0.1:{node.port}"]) == 0
    assert capfd.readouterr().out.splitlines() == ['{"id": 1}', '{"id": 2}']
