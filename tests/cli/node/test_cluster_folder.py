"""The folder of a cluster on this machine: what is made there, what is continued, and what is left alone."""

from __future__ import annotations

import shutil
from pathlib import Path

import pytest

from odradek.cli.node.cluster_folder import described_cluster, format_nodes, has_fixed_voters, refuse_cluster, refuse_other_data
from odradek.cli.node.local_cluster import cluster_properties
from odradek.cli.problems import CommandFailed
from odradek.config.broker.node_settings import CONTROLLER_QUORUM_VOTERS
from odradek.config.broker.settings_file import load_broker_settings
from odradek.config.settings import Settings
from odradek.storage.directories.meta_properties import read_meta_properties
from odradek.storage.files.filesystem import RealFileSystem


def settings_in(folder: Path, node_count: int = 3) -> dict[int, Settings]:
    properties = cluster_properties(node_count, host=None, port=None, data=folder, given={}, has_fixed_voters=has_fixed_voters(folder))
    return {node_id: load_broker_settings(own) for node_id, own in properties.items()}


def identities(folder: Path) -> set[tuple[str, int]]:
    found = [read_meta_properties(RealFileSystem(), str(path)) for path in folder.glob("node-*")]
    return {(meta.cluster_id, meta.node_id) for meta in found if meta is not None}


def ran(folder: Path, node_count: int = 3) -> dict[int, Settings]:
    """A cluster that has run before."""
    settings = settings_in(folder, node_count)
    format_nodes(folder, settings)
    for node_id in settings:
        (folder / f"node-{node_id}" / "__cluster_metadata-0").mkdir(exist_ok=True)
        (folder / f"node-{node_id}" / "__cluster_metadata-0" / "quorum-state").touch()
    return settings


def of_earlier_version(folder: Path) -> None:
    """The description of a cluster whose voters are fixed."""
    (folder / "cluster.properties").write_text("cluster.id=5L6g3nShT-eMCtK--X86sw\nnodes=3\n")


def names_voters(folder: Path, node_id: int) -> bool:
    """Whether the metadata log of a node says from its beginning who votes."""
    return bool(list((folder / f"node-{node_id}" / "__cluster_metadata-0").glob("*.checkpoint")))


def test_new_folder_gets_nodes_of_one_cluster(tmp_path: Path) -> None:
    folder = tmp_path / "new"
    refuse_other_data(folder, 3)

    assert format_nodes(folder, settings_in(folder)) == []

    assert len({cluster_id for cluster_id, _ in identities(folder)}) == 1
    assert {node_id for _, node_id in identities(folder)} == {1, 2, 3}
    found = described_cluster(folder)
    assert found is not None
    assert found.nodes_count == 3
    assert all(names_voters(folder, node_id) for node_id in (1, 2, 3))


def test_first_start_that_was_interrupted_is_continued(tmp_path: Path) -> None:
    settings = settings_in(tmp_path)
    format_nodes(tmp_path, settings)
    before = identities(tmp_path)
    for node_id in (2, 3):
        shutil.rmtree(tmp_path / f"node-{node_id}")
    refuse_other_data(tmp_path, 3)

    assert format_nodes(tmp_path, settings) == []
    assert identities(tmp_path) == before


def test_node_whose_directory_is_gone_begins_anew_while_a_majority_is_there(tmp_path: Path) -> None:
    settings = ran(tmp_path)
    before = identities(tmp_path)
    shutil.rmtree(tmp_path / "node-2")

    assert format_nodes(tmp_path, settings) == [2]
    assert identities(tmp_path) == before


@pytest.mark.parametrize(("node_count", "gone"), [(3, (1, 3)), (2, (2,))])
def test_cluster_without_the_data_of_a_majority_is_refused(tmp_path: Path, node_count: int, gone: tuple[int, ...]) -> None:
    """The nodes that begin anew would elect one another, and the others would throw away what only they have."""
    settings = ran(tmp_path, node_count)
    for node_id in gone:
        shutil.rmtree(tmp_path / f"node-{node_id}")

    with pytest.raises(CommandFailed, match=f"lacks the data of {len(gone)} of {node_count} nodes: node-{gone[0]}"):
        format_nodes(tmp_path, settings)
    assert not (tmp_path / f"node-{gone[0]}").exists()


def test_cluster_grows_by_nodes_that_find_the_quorum(tmp_path: Path) -> None:
    ran(tmp_path)
    refuse_other_data(tmp_path, 5)

    assert format_nodes(tmp_path, settings_in(tmp_path, 5)) == []

    assert len({cluster_id for cluster_id, _ in identities(tmp_path)}) == 1
    assert {node_id for _, node_id in identities(tmp_path)} == {1, 2, 3, 4, 5}
    assert not names_voters(tmp_path, 4)
    with pytest.raises(CommandFailed, match="data of a cluster of 5 nodes, not of 3"):
        refuse_other_data(tmp_path, 3)


def test_fewer_nodes_are_refused_until_the_directories_of_the_others_are_gone(tmp_path: Path) -> None:
    ran(tmp_path)

    with pytest.raises(CommandFailed, match="data of a cluster of 3 nodes, not of 2") as failed:
        refuse_other_data(tmp_path, 2)
    assert "`odradek broker drain 3` first" in (failed.value.help_line or "")

    shutil.rmtree(tmp_path / "node-3")
    refuse_other_data(tmp_path, 2)
    assert format_nodes(tmp_path, settings_in(tmp_path, 2)) == []
    assert identities(tmp_path) == {(cluster_id, node_id) for cluster_id, node_id in identities(tmp_path) if node_id < 3}


def test_cluster_of_an_earlier_version_goes_on_with_fixed_voters_and_its_size(tmp_path: Path) -> None:
    of_earlier_version(tmp_path)
    refuse_other_data(tmp_path, 3)
    settings = settings_in(tmp_path)

    assert format_nodes(tmp_path, settings) == []

    assert settings[1][CONTROLLER_QUORUM_VOTERS] == ("1@127.0.0.1:10092", "2@127.0.0.1:10093", "3@127.0.0.1:10094")
    assert not names_voters(tmp_path, 1)
    with pytest.raises(CommandFailed, match="data of a cluster of 3 nodes, not of 5") as failed:
        refuse_other_data(tmp_path, 5)
    assert failed.value.why == "an earlier version created it with static voters"
    assert f"odradek up --nodes 3 --data {tmp_path}" in (failed.value.help_line or "")


def test_data_of_a_single_node_is_refused_with_the_way_to_go_on(tmp_path: Path) -> None:
    (tmp_path / "meta.properties").write_text("version=1\n")

    with pytest.raises(CommandFailed, match="data of a single node") as failed:
        refuse_other_data(tmp_path, 3)
    assert f"odradek up --data {tmp_path}" in (failed.value.help_line or "")


def test_data_of_a_cluster_is_refused_for_a_single_node(tmp_path: Path) -> None:
    refuse_cluster(tmp_path)
    format_nodes(tmp_path, settings_in(tmp_path))

    with pytest.raises(CommandFailed, match="data of a cluster of 3 nodes") as failed:
        refuse_cluster(tmp_path)
    assert f"odradek up --nodes 3 --data {tmp_path}" in (failed.value.help_line or "")


def test_folder_with_other_files_is_refused(tmp_path: Path) -> None:
    (tmp_path / "thesis.tex").touch()
    (tmp_path / ".gitkeep").touch()

    with pytest.raises(CommandFailed, match=r"is not empty \(it holds thesis\.tex\)"):
        refuse_other_data(tmp_path, 3)


def test_damaged_description_of_the_cluster_is_named(tmp_path: Path) -> None:
    (tmp_path / "cluster.properties").write_text("nodes=three\n")

    with pytest.raises(CommandFailed, match=r"cluster\.properties does not specify nodes and cluster\.id"):
        described_cluster(tmp_path)
