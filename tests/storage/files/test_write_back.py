"""The kernel's own statistics say whether it is bringing pages to a disk."""

from __future__ import annotations

from pathlib import Path

import pytest

from odradek.storage.files.write_back import FEW_PAGES, PAUSE_S, REST_S, STATISTICS, WriteBack


@pytest.mark.parametrize(
    ("statistics", "is_under_way"),
    [
        (f"nr_dirty 9000\nnr_writeback {FEW_PAGES}\nnr_writeback_temp 900\n", False),
        (f"nr_dirty 0\nnr_writeback {FEW_PAGES + 1}\n", True),
        ("nr_dirty 0\n", True),
    ],
)
def test_pages_on_their_way_are_counted(statistics: str, is_under_way: bool, tmp_path: Path) -> None:
    (tmp_path / "vmstat").write_text(statistics)
    assert WriteBack(str(tmp_path / "vmstat")).is_under_way() is is_under_way


def test_a_pause_of_the_kernel_is_not_believed_at_once(tmp_path: Path) -> None:
    now_s = 100.0
    statistics = tmp_path / "vmstat"
    statistics.write_text("nr_dirty 0\nnr_writeback 5000\n")
    write_back = WriteBack(str(statistics), lambda: now_s)
    assert write_back.is_under_way()
    statistics.write_text("nr_dirty 0\nnr_writeback 0\n")
    now_s += PAUSE_S / 2
    assert write_back.is_under_way()
    now_s += PAUSE_S
    assert not write_back.is_under_way()


def test_a_disk_that_rests_is_not_asked_about_at_every_write(tmp_path: Path) -> None:
    now_s = 100.0
    statistics = tmp_path / "vmstat"
    statistics.write_text("nr_dirty 0\nnr_writeback 0\n")
    write_back = WriteBack(str(statistics), lambda: now_s)
    assert not write_back.is_under_way()
    statistics.write_text("nr_dirty 0\nnr_writeback 5000\n")
    now_s += REST_S / 2
    assert not write_back.is_under_way()
    now_s += REST_S
    assert write_back.is_under_way()


def test_where_the_system_has_no_such_statistics_a_write_may_wait(tmp_path: Path) -> None:
    assert WriteBack(str(tmp_path / "missing")).is_under_way()


@pytest.mark.skipif(not Path(STATISTICS).exists(), reason="the system has no /proc/vmstat")
def test_linux_has_the_number() -> None:
    assert "\nnr_writeback " in Path(STATISTICS).read_text()[:4096]
