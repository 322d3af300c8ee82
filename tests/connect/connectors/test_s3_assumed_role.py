"""The S3 connectors sign their requests with the credentials of an IAM role. One local server plays STS and S3."""

from urllib.parse import parse_qs

import pytest

from odradek.base.errors import SettingError
from odradek.connect.connectors.s3.assumed_role import ASSUME_ROLE, assume_role_arguments
from odradek.connect.connectors.s3.settings import BucketSettings
from odradek.connect.connectors.s3.store import store_failure, store_of
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.settings import settings_from
from tests.connect.scripted_http import Answer, ScriptedServer

ROLE = "arn:aws:iam::123456789012:role/archive"
CREDENTIALS = b"""<AssumeRoleResponse><AssumeRoleResult><Credentials><AccessKeyId>ROLEKEY</AccessKeyId><SecretAccessKey>s</SecretAccessKey>
<SessionToken>token</SessionToken><Expiration>2999-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleResult></AssumeRoleResponse>"""


def settings_with(**provider):
    return {"s3.bucket.name": "archive"} | {f"s3.credentials.provider.{name.replace('_', '.')}": text for name, text in provider.items()}


def test_objects_are_written_with_the_roles_credentials(monkeypatch):
    with ScriptedServer(lambda asked: Answer(200, CREDENTIALS if asked.method == "POST" else b"", {"ETag": '"1"'})) as server:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", server.url)
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        config = settings_with(**{"class": ASSUME_ROLE}, sts_role_arn=ROLE, sts_role_external_id="123")
        config |= {"store.url": server.url, "aws.access.key.id": "USERKEY", "aws.secret.access.key": "secret"}
        store_of(settings_from(BucketSettings, config)).put("object", b"data")

    sts, s3 = server.asked
    assert "USERKEY" in sts.headers["authorization"]
    assert {name: parse_qs(sts.body.decode())[name] for name in ("RoleArn", "ExternalId")} == {"RoleArn": [ROLE], "ExternalId": ["123"]}
    assert ("ROLEKEY" in s3.headers["authorization"], s3.headers["x-amz-security-token"]) == (True, "token")


@pytest.mark.parametrize("provider", [{"sts_role_arn": ROLE}, {"class": ASSUME_ROLE}, {"class": "com.example.Provider"}])
def test_role_is_never_ignored(provider):
    with pytest.raises(SettingError, match=r"s3\.credentials\.provider\.class"):
        assume_role_arguments(settings_from(BucketSettings, settings_with(**provider)))


@pytest.mark.parametrize(
    ("status", "code", "expected"),
    [(503, "ServiceUnavailable", RetriableError), (400, "Throttling", RetriableError), (403, "AccessDenied", ConnectError)],
)
def test_a_busy_sts_is_retried_and_a_denied_role_is_not(monkeypatch, status, code, expected):
    body = f"<ErrorResponse><Error><Code>{code}</Code><Message>no</Message></Error></ErrorResponse>".encode()
    with ScriptedServer(lambda asked: Answer(status, body)) as server:
        monkeypatch.setenv("AWS_ENDPOINT_URL_STS", server.url)
        monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
        monkeypatch.setenv("AWS_MAX_ATTEMPTS", "1")
        config = settings_with(**{"class": ASSUME_ROLE}, sts_role_arn=ROLE)
        config |= {"store.url": server.url, "aws.access.key.id": "USERKEY", "aws.secret.access.key": "secret"}
        with pytest.raises(Exception, match=code) as raised:
            store_of(settings_from(BucketSettings, config)).put("object", b"data")
    assert type(store_failure("the upload failed", raised.value)) is expected
