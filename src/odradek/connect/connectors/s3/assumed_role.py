"""Temporary S3 credentials from an IAM role, as Confluent's `AwsAssumeRoleCredentialsProvider` gets them."""

from __future__ import annotations

from collections.abc import Callable
from datetime import UTC
from typing import Any, Final

from odradek.base.errors import Misuse, SettingError
from odradek.base.install_hint import install_command
from odradek.connect.connectors.s3.settings import BucketSettings
from odradek.connect.plugin.errors import RetriableError

ASSUME_ROLE: Final = "io.confluent.connect.s3.auth.AwsAssumeRoleCredentialsProvider"
DEFAULT_PROVIDERS: Final = (
    "",
    "com.amazonaws.auth.DefaultAWSCredentialsProviderChain",
    "software.amazon.awssdk.auth.credentials.DefaultCredentialsProvider",
)
# The store passes on only the text of a credential provider's error.
STS_UNAVAILABLE: Final = "STS cannot renew the role's credentials now"
_TRANSIENT_CODES: Final = frozenset({"Throttling", "ThrottlingException", "RequestLimitExceeded", "RequestTimeout"})


def assume_role_arguments(settings: BucketSettings) -> dict[str, str]:
    """The arguments of STS's AssumeRole, or none if no role is configured. Raises SettingError."""
    provider, role = settings.s3_credentials_provider_class.strip(), settings.s3_credentials_provider_sts_role_arn
    if provider not in (*DEFAULT_PROVIDERS, ASSUME_ROLE):
        raise SettingError(f"s3.credentials.provider.class={provider} is not supported; remove it or use {ASSUME_ROLE}")
    if bool(role) is not (provider == ASSUME_ROLE):
        raise SettingError(f"s3.credentials.provider.sts.role.arn and s3.credentials.provider.class={ASSUME_ROLE} need each other")
    if role and not (settings.store_url or "https://").startswith(("http://", "https://")):
        raise SettingError(f"an IAM role applies only to S3 and compatible stores, not to {settings.store_url}")
    arguments = {
        "RoleArn": role,
        "RoleSessionName": settings.s3_credentials_provider_sts_role_session_name,
        "ExternalId": settings.s3_credentials_provider_sts_role_external_id,
    }
    return {name: text for name, text in arguments.items() if role and text}


def credential_provider(settings: BucketSettings) -> Callable[[], Any] | None:
    """A function that the store calls for credentials, and again before they expire. Raises SettingError or Misuse."""
    # Validation rejects other providers, but a connector that an earlier release stored keeps using the default credentials.
    if settings.s3_credentials_provider_class.strip() != ASSUME_ROLE:
        return None
    arguments = assume_role_arguments(settings)
    try:
        import boto3
    except ImportError as error:
        raise Misuse(f"assuming an IAM role needs boto3: {install_command('aws')}") from error
    secret = settings.s3_credentials_provider_aws_secret_access_key or settings.aws_secret_access_key
    session = boto3.Session(
        aws_access_key_id=settings.s3_credentials_provider_aws_access_key_id or settings.aws_access_key_id,
        aws_secret_access_key=secret and str.__str__(secret),
        region_name=settings.s3_credentials_provider_sts_region or settings.s3_region,
    )
    sts = session.client("sts")

    def assume_role() -> dict[str, Any]:
        # obstore's own StsCredentialProvider passes on boto3's time zone object, which the store then rejects.
        try:
            granted = sts.assume_role(**arguments)["Credentials"]
        except Exception as error:  # botocore is optional, so its classes are not imported here
            if _is_transient(error):
                raise RetriableError(f"{STS_UNAVAILABLE}: {error}") from error
            raise
        return {
            "access_key_id": granted["AccessKeyId"],
            "secret_access_key": granted["SecretAccessKey"],
            "token": granted["SessionToken"],
            "expires_at": granted["Expiration"].astimezone(UTC),
        }

    return assume_role


def _is_transient(error: Exception) -> bool:
    """Whether STS is throttling, failing or unreachable."""
    from botocore import exceptions

    if isinstance(error, exceptions.ClientError):
        status: int = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0)
        return status >= 500 or status in (408, 429) or error.response.get("Error", {}).get("Code") in _TRANSIENT_CODES
    return isinstance(error, exceptions.ConnectionError | exceptions.HTTPClientError) and not isinstance(error, exceptions.SSLError)
