"""Throttling, URLs and credentials in the sinks, tiered storage and exports. A local server plays the store and all metadata services."""

import json
import os
import threading
import time
from datetime import UTC, datetime, timedelta
from itertools import count

import pytest

from odradek.buckets.object_bucket import ObjectBucket
from odradek.connect import ConnectError, try_sink
from odradek.connect.connectors.s3.settings import BucketSettings
from odradek.connect.connectors.s3.sink import S3Sink
from odradek.connect.connectors.s3.store import store_of
from odradek.connect.plugin.settings import settings_from
from odradek.tables import s3_access, upload_timeouts
from odradek.tables.catalog import catalog_properties
from odradek.tables.destination import destination
from odradek.tables.iceberg_table import IcebergTable
from tests.connect.scripted_http import Answer, ScriptedServer
from tests.support.polling import wait_until

SLOW_DOWN = Answer(503, b"<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>")
KEYS = {"AWS_ACCESS_KEY_ID": "ENVIRONMENT", "AWS_SECRET_ACCESS_KEY": "s"}


class Cloud:
    """Each request for credentials gets new ones, which are about to expire. `failures` are the responses to the next uploads."""

    def __init__(self):
        self.failures, self.uploads, self.delay_s, self._numbers = [], [], 0, count(1)
        # The next upload gets no response until this event is set.
        self.stall = None

    def __call__(self, asked):
        if asked.path.startswith("/archive"):
            if asked.method == "POST":
                tag = "InitiateMultipartUploadResult" if "uploads" in asked.path else "CompleteMultipartUploadResult"
                return Answer(200, f"<{tag}><UploadId>1</UploadId><ETag>1</ETag></{tag}>".encode())
            if asked.method == "HEAD":
                return Answer(404)
            if stall := self.stall:
                self.stall = None
                stall.wait()
                return SLOW_DOWN
            if self.failures and (failure := self.failures.pop(0)):
                return failure
            time.sleep(self.delay_s)
            self.uploads.append(asked)
            return Answer(200, b"", {"ETag": '"1"'})
        if asked.path.endswith(("/api/token", "/security-credentials/")):
            return Answer(200, b"role")
        key, expiry = f"ROLE{next(self._numbers)}", datetime.now(UTC) + timedelta(minutes=1)
        if b"Action=AssumeRole" in asked.body:
            fields = {"AccessKeyId": key, "SecretAccessKey": "s", "SessionToken": "t", "Expiration": expiry.isoformat()}
            granted = "".join(f"<{name}>{text}</{name}>" for name, text in fields.items())
            return Answer(200, f"<R><AssumeRoleResult><Credentials>{granted}</Credentials></AssumeRoleResult></R>".encode())
        aws = {"Code": "Success", "AccessKeyId": key, "SecretAccessKey": "s", "Token": "t", "Expiration": f"{expiry:%Y-%m-%dT%H:%M:%SZ}"}
        return Answer(200, json.dumps(aws | {"access_token": key, "expires_in": 60, "expires_on": str(int(expiry.timestamp()))}).encode())


@pytest.fixture
def cloud(monkeypatch, tmp_path):
    for name in [name for name in os.environ if name.startswith(("AWS_", "AZURE_", "GOOGLE_"))]:
        monkeypatch.delenv(name)
    with ScriptedServer(cloud := Cloud()) as server:
        cloud.url, cloud.asked, host = server.url, server.asked, server.url.removeprefix("http://")
        cloud.set = lambda **variables: [monkeypatch.setenv(name, str(text)) for name, text in variables.items()]
        endpoints = (
            "AWS_ENDPOINT_URL",
            "AWS_ENDPOINT_URL_STS",
            "AWS_METADATA_ENDPOINT",
            "AWS_EC2_METADATA_SERVICE_ENDPOINT",
            "AZURE_MSI_ENDPOINT",
        )
        cloud.set(**dict.fromkeys(endpoints, server.url), GCE_METADATA_HOST=host, GCE_METADATA_IP=host, HOME=tmp_path)
        cloud.set(AWS_REGION="us-east-1", AWS_EC2_METADATA_DISABLED="true")
        yield cloud


def connector(**config):
    store = store_of(settings_from(BucketSettings, {"s3.bucket.name": "archive", **config}))
    return lambda: store.put("object", b"data")


def tiering(url="s3://archive", **options):
    bucket = ObjectBucket(url, options)
    return lambda: bucket.put("object", iter([b"data"]), 4)


def export():
    def upload():
        target = destination("s3://archive/object", os.environ)
        with target.filesystem.open_output_stream(target.path) as file:
            file.write(b"data")

    return upload


def iceberg(warehouse="s3://archive", **properties):
    table = IcebergTable(catalog_properties(warehouse, "sqlite://", os.environ) | properties, "kafka", "orders", "first")
    files = table._catalog._load_file_io(location="s3://archive/object")

    def upload():
        with files.new_output("s3://archive/object").create(overwrite=True) as file:
            file.write(b"data")

    return upload


def signer(cloud, upload):
    upload()
    return cloud.uploads[-1].headers["authorization"].removeprefix("Bearer ").removeprefix("AWS4-HMAC-SHA256 Credential=").partition("/")[0]


def test_a_throttled_sink_writes_and_reports_each_record_once(cloud):
    cloud.set(**KEYS)
    cloud.failures = [SLOW_DOWN, Answer(429, b""), None, Answer(400, b"<Error><Code>RequestTimeout</Code></Error>")]
    config = {"s3.bucket.name": "archive", "format.class": "JsonFormat", "flush.size": "2", "s3.part.retries": "0"}
    run = try_sink(S3Sink, config, [0, None, 2, 3, 4, 5])
    assert ([one.body for one in cloud.uploads], len(run.retries), len(run.reported)) == ([b"0\n2\n", b"3\n4\n"], 3, 1)
    assert list(run.committed.values()) == [5]
    cloud.failures = [Answer(403, b"")]
    with pytest.raises(ConnectError):
        try_sink(S3Sink, config, [0, 1])


@pytest.mark.parametrize("user", [tiering, export])
def test_an_upload_outlasts_throttling(cloud, user):
    cloud.set(**KEYS)
    cloud.failures = [SLOW_DOWN] * 6
    assert signer(cloud, user()) == "ENVIRONMENT"


def sink():
    config = {"s3.bucket.name": "archive", "format.class": "JsonFormat", "flush.size": "1"}
    return lambda: try_sink(S3Sink, config, [0])


@pytest.mark.parametrize("user", [sink, iceberg])
def test_an_upload_without_a_response_is_repeated(cloud, monkeypatch, user):
    monkeypatch.setattr(upload_timeouts, "TIMEOUTS_S", (0.5, 1.0, 64.0))
    cloud.set(**KEYS)
    cloud.stall = stall = threading.Event()
    uploading = threading.Thread(target=user(), daemon=True)
    uploading.start()
    try:
        wait_until(lambda: not uploading.is_alive(), "the upload")
        assert (cloud.stall, len(cloud.uploads)) == (None, 1)
    finally:
        stall.set()


def test_an_iceberg_upload_that_ran_out_of_time_gives_the_next_one_longer(cloud, monkeypatch):
    monkeypatch.setattr(upload_timeouts, "TIMEOUTS_S", (0.5, 1.0, 64.0))
    monkeypatch.setattr("odradek.tables.profile_file_io._upload_timeouts", timeouts := upload_timeouts.UploadTimeouts())
    monkeypatch.setattr("odradek.tables.iceberg_table.S3_ATTEMPTS_MAX", 0)
    cloud.set(**KEYS)
    cloud.stall = stall = threading.Event()
    upload = iceberg()
    try:
        with pytest.raises(OSError, match="Timeout"):
            upload()
    finally:
        stall.set()

    assert timeouts.timeout_s(8 << 20) == 64
    assert signer(cloud, upload) == "ENVIRONMENT"


def test_an_upload_may_take_longer_than_a_read(cloud, monkeypatch):
    monkeypatch.setattr("odradek.buckets.object_bucket.REQUEST_TIMEOUT", "50ms")
    cloud.set(**KEYS)
    cloud.delay_s = 0.3
    assert signer(cloud, tiering()) == "ENVIRONMENT"


@pytest.mark.parametrize(
    ("endpoint", "expected"),
    [
        ("https://store.example:9000/", "https://archive.store.example:9000"),
        ("https://archive.store.example", "https://archive.store.example"),
        ("http://[::1]:9000", "http://[::1]:9000/archive"),
        ("http://127.0.0.1/archive", "http://127.0.0.1/archive"),
    ],
)
def test_a_virtual_hosted_endpoint_names_the_bucket_once(endpoint, expected):
    arguments = s3_access.s3_arguments("archive", {"aws_endpoint": endpoint}, KEYS | {"AWS_VIRTUAL_HOSTED_STYLE_REQUEST": "true"})
    assert arguments["config"] == {"endpoint": expected}


def test_settings_take_precedence_over_the_environment(cloud):
    cloud.set(**KEYS, AWS_SESSION_TOKEN="other", AWS_ENDPOINT_URL_S3=f"{cloud.url}/other")
    config = {"store.url": cloud.url, "s3.path.style.access.enabled": "false", "aws.access.key.id": "OWN", "aws.secret.access.key": "s"}
    options = {"endpoint": cloud.url, "virtual_hosted_style_request": "true", "access_key_id": "OWN", "secret_access_key": "s"}
    assert [signer(cloud, upload) for upload in (connector(**config), tiering(**options))] == ["OWN", "OWN"]
    assert [(one.path, one.headers.get("x-amz-security-token")) for one in cloud.asked] == [("/archive/object", None)] * 2


@pytest.mark.parametrize("user", [connector, tiering])
@pytest.mark.parametrize("source", ["instance", "container", "pod"])
def test_the_credentials_of_a_role_are_renewed(cloud, monkeypatch, tmp_path, user, source):
    monkeypatch.setattr(s3_access, "PROFILE_VALIDITY", timedelta(minutes=1))
    (token := tmp_path / "token").write_text("token")
    container = {"AWS_CONTAINER_CREDENTIALS_FULL_URI": f"{cloud.url}/container"}
    pod = container | {"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE": token}
    cloud.set(**{"instance": {"AWS_EC2_METADATA_DISABLED": "false"}, "container": container, "pod": pod}[source])
    first = signer(cloud, upload := user())
    wait_until(lambda: signer(cloud, upload) != first)
    assert (first[:4], cloud.asked[0].path) == ("ROLE", "/latest/api/token" if source == "instance" else "/container")


@pytest.mark.parametrize("scheme", ["gs", "az"])
def test_the_token_of_a_managed_identity_is_renewed(cloud, scheme):
    options = {"base_url": cloud.url} if scheme == "gs" else {"endpoint": cloud.url, "account_name": "a", "msi_endpoint": cloud.url}
    upload = tiering(f"{scheme}://archive", **options)
    assert signer(cloud, upload) == "ROLE1"
    wait_until(lambda: signer(cloud, upload) != "ROLE1")


@pytest.mark.parametrize("user", [connector, tiering])
def test_the_keys_of_a_profile_are_read_again(cloud, monkeypatch, tmp_path, user):
    monkeypatch.setattr(s3_access, "PROFILE_VALIDITY", timedelta(minutes=1))
    cloud.set(AWS_PROFILE="shop", AWS_SHARED_CREDENTIALS_FILE=tmp_path / "keys")
    upload = user()
    for key in ("OLD", "NEW"):
        (tmp_path / "keys").write_text(f"[shop]\naws_access_key_id={key}\naws_secret_access_key=s\n")
        wait_until(lambda: signer(cloud, upload), accept=key.__eq__)


@pytest.fixture
def role_profile(cloud, tmp_path):
    (tmp_path / "keys").write_text("[base]\naws_access_key_id=BASE\naws_secret_access_key=s\n")
    (tmp_path / "config").write_text("[profile shop]\nrole_arn=arn:aws:iam::123456789012:role/shop\nsource_profile=base\n")
    cloud.set(AWS_PROFILE="shop", AWS_SHARED_CREDENTIALS_FILE=tmp_path / "keys", AWS_CONFIG_FILE=tmp_path / "config")


@pytest.mark.parametrize("user", [connector, tiering, export, iceberg])
def test_the_role_of_a_profile_is_assumed(cloud, role_profile, user):
    assert (signer(cloud, user())[:4], cloud.uploads[-1].path.partition("?")[0]) == ("ROLE", "/archive/object")


@pytest.mark.parametrize("user", [connector, tiering, export, iceberg])
@pytest.mark.parametrize("endpoint", ["endpoint_url = {}", "services = local\n[services local]\ns3 =\n  endpoint_url = {}"])
def test_the_region_and_the_endpoint_of_a_profile_are_used(cloud, monkeypatch, tmp_path, user, endpoint):
    monkeypatch.delenv("AWS_REGION")
    monkeypatch.delenv("AWS_ENDPOINT_URL")
    (tmp_path / "config").write_text(f"[profile shop]\nregion = eu-west-1\n{endpoint.format(cloud.url)}\n")
    cloud.set(**KEYS, AWS_PROFILE="shop", AWS_CONFIG_FILE=tmp_path / "config")
    assert s3_access.location_of(os.environ) == ("eu-west-1", cloud.url)

    user()()

    # A connector has its own setting for the region.
    assert ("/us-west-2/" if user is connector else "/eu-west-1/") in cloud.uploads[-1].headers["authorization"]


def test_variables_and_a_stores_own_keys_take_precedence_over_the_location_of_a_profile(tmp_path):
    (tmp_path / "config").write_text("[default]\nregion = eu-west-1\nendpoint_url = http://127.0.0.1:1\n")
    files = {"AWS_CONFIG_FILE": str(tmp_path / "config"), "AWS_SHARED_CREDENTIALS_FILE": str(tmp_path / "keys")}
    variables = {"AWS_DEFAULT_REGION": "us-east-2", "AWS_ENDPOINT_URL": "http://127.0.0.1:2"}
    own_keys = {"access_key_id": "OWN", "secret_access_key": "s"}

    assert s3_access.location_of(files) == ("eu-west-1", "http://127.0.0.1:1")
    assert s3_access.location_of(files | variables) == ("us-east-2", "http://127.0.0.1:2")
    assert s3_access.location_of(files | {"AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "true"}) == ("eu-west-1", None)
    assert s3_access.s3_arguments("archive", own_keys, files)["config"] == own_keys


def test_an_iceberg_table_renews_the_role_unless_it_has_other_keys(cloud, role_profile, tmp_path):
    # A REST catalog can put tables into S3 whatever the warehouse is.
    upload = iceberg(str(tmp_path))
    assert signer(cloud, upload) != signer(cloud, upload)
    assert signer(cloud, iceberg(**{"s3.access-key-id": "OWN", "s3.secret-access-key": "s"})) == "OWN"


@pytest.mark.parametrize("user", [export, iceberg])
def test_an_unknown_profile_fails_before_any_request(cloud, role_profile, user):
    cloud.set(AWS_PROFILE="shoop")
    with pytest.raises(PermissionError, match="the AWS profile shoop is in neither"):
        user()()
    assert cloud.asked == []
    cloud.set(AWS_PROFILE="base")
    assert signer(cloud, user()) == "BASE"
    cloud.set(**KEYS, AWS_PROFILE="shoop")
    assert signer(cloud, user()) == "ENVIRONMENT"


def test_a_disabled_metadata_service_is_not_called(cloud):
    with pytest.raises(ConnectError, match="no AWS credentials"):
        try_sink(S3Sink, {"s3.bucket.name": "archive", "format.class": "JsonFormat", "flush.size": "1"}, [0])
    assert cloud.asked == []


def test_an_export_uses_the_role_of_its_container(cloud):
    cloud.set(AWS_CONTAINER_CREDENTIALS_FULL_URI=f"{cloud.url}/container")
    assert signer(cloud, export()).startswith("ROLE")
