"""Certificates are renewed, or reported before they expire."""

import datetime

import httpx
import pytest
from cryptography import x509

from odradek.broker.authentication import credential_watch
from odradek.broker.authentication.certificate_renewal import CertificateRenewal
from odradek.cli.node.security_folder import complete_folder, security_folder_of
from odradek.cli.problems import CommandFailed
from odradek.config.settings import Settings
from odradek.net.expiry_warnings import ExpiryWarnings
from odradek.net.renewing_tls import server_context, warn_of_expiries
from odradek.security.certificate_expiry import DAY_MS, EXPIRY, CertificateExpiry, expiries_in
from odradek.security.self_signed import AUTHORITY_VALID, expiry_of, issued, new_authority, renewed_if_due
from odradek.services.health import health_families
from tests.console.harness import started
from tests.support.certificates import DAY, Authority
from tests.support.node_in_process import NodeInProcess
from tests.support.polling import eventually, wait_until
from tests.support.shell_line import run_line

NOW = datetime.datetime.now(datetime.UTC).replace(microsecond=0)
HOSTS = ["localhost", "127.0.0.1", "::1"]


@pytest.fixture
def folder(tmp_path):
    folder = security_folder_of(tmp_path / "data")
    complete_folder(folder, HOSTS)
    return folder


def shorten(folder, days):
    folder.node.write_text("".join(issued(folder.authority.read_bytes(), HOSTS, NOW, name="node 1", valid=days * DAY)))


@pytest.mark.parametrize("days", [-5, 2, 40 * 365])
def test_expiry_equals_that_of_the_cryptography_library_and_supersedes_an_earlier_one(days):
    authority = Authority()
    one = authority.issue(days=days)
    expected_ms = int(one.certificate.not_valid_after_utc.timestamp()) * 1_000

    found = expiries_in(one.pem() + authority.issue(days=-6).pem(), "file")

    assert (found[0], [one.subject for one in found[1:]]) == ((expected_ms, "file", "CN=odradek"), ["CN=test authority"])


def test_warning_starts_30_days_ahead_and_repeats_daily(caplog):
    warnings = ExpiryWarnings()

    for hour in range(42 * 24):
        warnings.check([CertificateExpiry(40 * DAY_MS, "file", "CN=a")], hour * 3_600_000)

    assert caplog.messages == ["certificate expires soon"] * 30 + ["certificate has expired"] * 2


def test_renewal_keeps_the_names_and_needs_the_issuer(folder):
    shorten(folder, 61)
    before, authority = folder.node.read_bytes(), folder.authority.read_bytes()

    assert renewed_if_due(before, authority, NOW) is None
    old, new = map(x509.load_pem_x509_certificate, (before, renewed_if_due(before, authority, NOW + 2 * DAY).encode()))
    old_names, new_names = (one.extensions.get_extension_for_class(x509.SubjectAlternativeName) for one in (old, new))
    assert (new.subject, new_names, new.not_valid_after_utc) == (old.subject, old_names, NOW + 400 * DAY)
    with pytest.raises(ValueError, match="another CA"):
        renewed_if_due(before, "".join(new_authority(NOW)).encode(), NOW + 2 * DAY)


def test_failed_renewal_keeps_the_file_and_is_logged_once(folder, monkeypatch, caplog):
    def full_disk(_):
        raise OSError(28, "No space left on device")

    shorten(folder, 2)
    before = {path: path.read_bytes() for path in folder.directory.iterdir()}
    settings = Settings({"ssl.keystore.location": str(folder.node), "odradek.ssl.renewal.authority": str(folder.authority)})
    renewal = CertificateRenewal(settings)
    monkeypatch.setattr("os.fsync", full_disk)

    for _ in range(3):
        renewal.renew_if_due(int(NOW.timestamp()) * 1_000)

    assert caplog.messages == ["certificate cannot be renewed"]
    assert "must be able to read the CA's key" in caplog.records[0].help
    assert {path: path.read_bytes() for path in folder.directory.iterdir()} == before


def test_start_never_replaces_the_ca_that_other_machines_trust(folder):
    folder.authority.write_text(ending := "".join(new_authority(NOW - AUTHORITY_VALID + 2 * DAY)))
    folder.node.unlink()

    complete_folder(folder, HOSTS)

    assert folder.authority.read_text() == ending
    assert renewed_if_due(folder.node.read_bytes(), ending.encode(), NOW) is None
    folder.authority.write_text("".join(new_authority(NOW - AUTHORITY_VALID - DAY)))
    with pytest.raises(CommandFailed, match="its CA expired"):
        complete_folder(folder, HOSTS)


def test_running_node_of_up_renews_its_certificate_and_reports_the_new_expiry(folder, tmp_path):
    # A start itself renews only within 30 days.
    shorten(folder, 45)
    words = "up", f"--data={tmp_path}/data", "--port=0", "--metrics-port=0"

    with started(tmp_path, *words, forbidden="certificate") as metrics_url:
        expiry = wait_until(lambda: expiry_of(folder.node.read_text()), accept=lambda expiry: expiry > NOW + 390 * DAY)
        sample = f'{EXPIRY.name}{{store="{folder.node}",subject="CN=node 1"}} {int(expiry.timestamp())}\n'
        wait_until(lambda: sample in httpx.get(metrics_url, trust_env=False, timeout=60).text)


def test_log_and_doctor_report_other_certificates_until_they_are_replaced(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(credential_watch, "CERTIFICATES_INTERVAL_S", 0.05)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    authority = Authority()
    trusted, client = authority.write(tmp_path / "ca.pem"), authority.issue("client", days=20).write(tmp_path / "client.pem")
    settings = {
        "listeners": "SSL://127.0.0.1:0,CONTROLLER://127.0.0.1:0",
        "listener.security.protocol.map": "SSL:SSL,CONTROLLER:SSL",
        "security.inter.broker.protocol": "SSL",
        "offsets.topic.replication.factor": "1",
        "transaction.state.log.replication.factor": "1",
        "offsets.topic.num.partitions": "1",
        "ssl.truststore.location": trusted,
        "ssl.keystore.location": authority.issue("broker", days=2).write(tmp_path / "broker.pem"),
        "listener.name.controller.ssl.keystore.location": authority.issue("controller", days=3).write(tmp_path / "controller.pem"),
    }

    def doctor():
        ran = run_line("odradek doctor")
        lines = [line.split() for line in ran.out.splitlines() if " expires on " in line or line.startswith("BAD")]
        return ran.code, [(words[0], words[3]) for words in lines]

    with NodeInProcess(settings) as node:
        eventually(lambda: [one.subject for one in caplog.records if "expires soon" in one.msg], ["CN=broker", "CN=controller"])
        assert (
            run_line(f"odradek context add own -b 127.0.0.1:{node.port} --tls-ca {trusted} --set ssl.keystore.location={client}").code == 0
        )
        assert doctor() == (1, [("WARN", "CN=client"), ("BAD", "CN=broker"), ("BAD", "CN=controller")])

        for name in ("broker", "controller"):
            authority.issue(name).write(tmp_path / f"{name}.pem")
        eventually(doctor, (0, [("WARN", "CN=client")]))


def test_service_reports_the_certificate_that_it_serves(tmp_path, caplog):
    def reported():
        return [subject for (store, subject), _ in dict(health_families([]))[EXPIRY] if store == str(file) and "authority" not in subject]

    authority, file = Authority(), tmp_path / "service.pem"
    context = server_context(authority.issue("old", days=2).write(file), None, None)
    warn_of_expiries()
    assert "CN=old" in [one.subject for one in caplog.records if one.msg == "certificate expires soon"]

    file.write_text(authority.issue("without key").pem().partition("END PRIVATE KEY-----")[2])
    assert reported() == ["CN=old"]
    authority.issue("new").write(file)
    assert reported() == ["CN=new"]
    del context
