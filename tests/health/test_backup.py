"""Each state of a backup has its own title and next command."""

from dataclasses import replace

import pytest

from odradek.backup.source import TIMEOUT_S as SNAPSHOT_TIMEOUT_S
from odradek.cli.doctor.cluster_checks import standby_findings
from odradek.cli.main import argument_parser
from odradek.cli.status.screen import Selection, screen_lines
from odradek.health.backup import backup_problem, backup_summary, point_age_ms_max
from odradek.health.verdict import Line, Verdict
from odradek.protocol.standby import BackupStatus, StandbyStatus

HEALTHY = BackupStatus(
    id="1", url="s3://b", interval_ms=8_000, point_ms=1, point_age_ms=3_200, is_running=True, silence_ms=3_000, problem=""
)


@pytest.mark.parametrize(
    ("changes", "title", "verb"),
    [
        ({"is_running": False}, "has stopped", "run"),
        ({"is_running": False, "point_ms": None, "point_age_ms": None, "problem": "cannot create the folder"}, "has not started", "run"),
        ({"silence_ms": 90_000, "point_age_ms": 90_000}, "has been silent for 1 min 30 s", "run"),
        ({"problem": "s3://b rejected the credentials"}, "is failing", "list"),
        ({"problem": "the object a/0/1.base is missing", "problem_command": ("backup", "verify", "s3://b")}, "is failing", "verify"),
        ({"problem": "a deletion has failed", "problem_kind": "expiry"}, "cannot expire old records", "list"),
        ({"problem": "another running cluster writes there", "problem_kind": "shared"}, "shares its URL", "list"),
        ({"incomplete_point_ms": 2}, "is incomplete", "list"),
        ({"point_ms": None, "point_age_ms": None}, "has no point yet", "list"),
        ({"point_age_ms": 51_000}, "is stale", "list"),
        ({"point_age_ms": 51_000, "interval_ms": 30_000}, "is stale", "list"),
        ({"point_age_ms": 51_000, "silence_ms": 50_000}, "has been silent for 50 s", "run"),
        ({"damaged_ms": 1}, "has lost points", "verify"),
    ],
)
def test_trouble_has_a_command_that_parses(changes, title, verb):
    problem = backup_problem(replace(HEALTHY, **changes))

    assert (problem.title, problem.command) == (f"The backup to s3://b {title}", ("backup", verb, "s3://b"))
    assert argument_parser("backup").parse_whole(problem.words("east", None)).url == "s3://b"


def test_screen_with_free_rows_shows_the_whole_cause_after_a_long_url():
    url = "s3://company-backups-eu-central-1/production/kafka/orders-cluster"
    cause = f"{url} cannot be written, because the store rejected the access key; renew it, and restart the service"
    problem = backup_problem(replace(HEALTHY, url=url, problem=cause))
    line = Line("backup")
    line.problems.append(problem)

    rows = screen_lines(Verdict([line]), Selection(), width=80, height=24)

    assert f"{problem.detail} next:" in " ".join(" ".join(rows).split())


def test_fresh_point_has_what_was_acknowledged_a_minute_ago():
    assert point_age_ms_max(HEALTHY.interval_ms) + 1_000 * SNAPSHOT_TIMEOUT_S <= 60_000


def test_long_interval_is_not_stale():
    assert backup_problem(replace(HEALTHY, interval_ms=600_000, point_age_ms=650_000)) is None


def test_summary_counts_the_histories_that_never_expire():
    summary = backup_summary(replace(HEALTHY, other_histories_count=2))

    assert summary == "last point 3.2 s old, 2 other histories never expire, in s3://b"


def test_summary_has_the_window():
    assert backup_summary(replace(HEALTHY, window_ms=30 * 86_400_000)) == "last point 3.2 s old, window 30d, in s3://b"


def test_status_of_a_broker_without_windows_is_read():
    data = StandbyStatus(cluster_id="east", role="primary", backups=(HEALTHY,)).to_json()
    del data["backups"][0]["window_ms"]

    assert StandbyStatus.from_json(data).backups == (HEALTHY,)


def test_doctor_reports_a_backup_and_no_standby():
    (finding,) = standby_findings(StandbyStatus(cluster_id="east", role="primary", backups=(HEALTHY,)), 0)

    assert finding.what == "backup: last point 3.2 s old, in s3://b"
