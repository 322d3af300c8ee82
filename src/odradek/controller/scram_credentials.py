"""AlterUserScramCredentials: sets and deletes users' SCRAM credentials (KIP-554, `ScramControlManager`).

The changes for one user are atomic. The controller receives only salted passwords. One request may set a credential for each mechanism;
Kafka rejects that as a duplicate, although its documentation shows it.
Kafka also keeps the delegation tokens of a deleted user or a replaced password.
"""

from __future__ import annotations

from collections.abc import Mapping

from odradek.base.decision import Decision
from odradek.base.error_codes import ErrorCode
from odradek.controller.refusal import Refusal
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.scram import ScramKey
from odradek.protocol.internal_records.metadata import (
    RemoveDelegationTokenRecord,
    RemoveUserScramCredentialRecord,
    UserScramCredentialRecord,
)
from odradek.protocol.messages.alter_user_scram_credentials import (
    AlterUserScramCredentialsRequest,
    AlterUserScramCredentialsResponse,
    AlterUserScramCredentialsResult,
    ScramCredentialDeletion,
    ScramCredentialUpsertion,
)
from odradek.security.acl import USER_PREFIX
from odradek.security.sasl.scram_credential import ITERATIONS_MAX, ITERATIONS_MIN, MECHANISM_BY_NUMBER, credential_of

Change = ScramCredentialDeletion | ScramCredentialUpsertion
CredentialRecord = UserScramCredentialRecord | RemoveUserScramCredentialRecord

TWICE = Refusal(ErrorCode.DUPLICATE_RESOURCE, "A user credential cannot be altered twice in the same request")


def decide_alter_user_scram_credentials(
    image: MetadataImage, request: AlterUserScramCredentialsRequest
) -> Decision[MetadataRecord, AlterUserScramCredentialsResponse]:
    """Return the records, and one result for each user."""
    changes: list[Change] = [*request.deletions, *request.upsertions]
    refusals: dict[str, Refusal] = {}
    records: dict[ScramKey, CredentialRecord] = {}
    for change in changes:
        if change.name in refusals:
            continue
        key = ScramKey(change.mechanism, change.name)
        refusal = TWICE if key in records else _refusal(image, change)
        if refusal is not None:
            refusals[change.name] = refusal
        else:
            records[key] = _record(change)
    users = dict.fromkeys(change.name for change in changes)
    results = []
    for user in users:
        found = refusals.get(user)
        results.append(
            AlterUserScramCredentialsResult(user, error_message=None)
            if found is None
            else AlterUserScramCredentialsResult(user, error_code=found.code, error_message=found.message)
        )
    accepted = {key: record for key, record in records.items() if key.user not in refusals}
    return Decision(
        records=[*accepted.values(), *_token_removals(image, accepted)],
        response=AlterUserScramCredentialsResponse(results=results),
    )


def _token_removals(image: MetadataImage, changes: Mapping[ScramKey, CredentialRecord]) -> list[RemoveDelegationTokenRecord]:
    """For the tokens that a user owns or has requested, if the user is deleted or gets a new password.

    Anyone who knew the old password could have requested them.
    """

    def has_credential(key: ScramKey) -> bool:
        return isinstance(changes[key], UserScramCredentialRecord) if key in changes else key in image.scram.credentials

    users = {key.user for key in changes}
    deleted = {user for user in users if not any(has_credential(ScramKey(number, user)) for number in MECHANISM_BY_NUMBER)}
    replaced = {key.user for key in changes if key in image.scram.credentials and has_credential(key)}
    principals = {USER_PREFIX + user for user in deleted | replaced}
    tokens = image.delegation_tokens.tokens.values()
    return [RemoveDelegationTokenRecord(token_id=token.token_id) for token in tokens if principals & {token.owner, token.requester}]


def _refusal(image: MetadataImage, change: Change) -> Refusal | None:
    if not change.name:
        return Refusal(ErrorCode.UNACCEPTABLE_CREDENTIAL, "Username must not be empty")
    if change.mechanism not in MECHANISM_BY_NUMBER:
        return Refusal(ErrorCode.UNSUPPORTED_SASL_MECHANISM, "Unknown SCRAM mechanism")
    if isinstance(change, ScramCredentialDeletion):
        if ScramKey(change.mechanism, change.name) not in image.scram.credentials:
            return Refusal(ErrorCode.RESOURCE_NOT_FOUND, "Attempt to delete a user credential that does not exist")
        return None
    if change.iterations < ITERATIONS_MIN:
        return Refusal(ErrorCode.UNACCEPTABLE_CREDENTIAL, "Too few iterations")
    if change.iterations > ITERATIONS_MAX:
        return Refusal(ErrorCode.UNACCEPTABLE_CREDENTIAL, "Too many iterations")
    return None


def _record(change: Change) -> CredentialRecord:
    if isinstance(change, ScramCredentialDeletion):
        return RemoveUserScramCredentialRecord(name=change.name, mechanism=change.mechanism)
    kept = credential_of(MECHANISM_BY_NUMBER[change.mechanism], change.salted_password, change.salt, change.iterations)
    return UserScramCredentialRecord(
        name=change.name,
        mechanism=change.mechanism,
        salt=kept.salt,
        stored_key=kept.stored_key,
        server_key=kept.server_key,
        iterations=kept.iterations,
    )
