"""A standby copies its primary's SCRAM users and ACLs, except for those that belong to one cluster.

Suppose `west` was formatted with the user `operator`, and then follows `east`. That user stays west's own: east's password does not
replace it, and east does not copy it after a failover. The users with which a cluster's nodes authenticate are never replaced either.
If the primary changes the password of such a user, the standby reports that it still has the old one.

0.6.0 also made every administrator of a rejoining cluster its own user. Those marks look like the others of that release, so all of them
are reported until the password is set again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from hashlib import sha256
from typing import Final

from odradek.base.name_lists import abbreviated
from odradek.metadata import standby_state as stored
from odradek.metadata.image import MetadataImage
from odradek.metadata.record_codec import MetadataRecord
from odradek.metadata.standby_state import standby_state, standby_values, value_changes, value_record, values_under
from odradek.protocol.internal_records.metadata import RemoveAccessControlEntryRecord, RemoveUserScramCredentialRecord

NAMED_USERS_MAX: Final = 10
_PREDECESSOR: Final = "predecessor"


def snapshot_marks(image: MetadataImage) -> dict[str, str]:
    """The values from which a former primary learns which users and ACLs are this cluster's own."""
    marks = {name: value for name, value in standby_values(image).items() if name.startswith((stored.LOCAL_USER, stored.LOCAL_ACL))}
    return {**marks, _PREDECESSOR: standby_state(image).predecessor_id} if marks else {}


def acl_records(image: MetadataImage, primary: MetadataImage, cluster_id: str) -> Iterator[MetadataRecord]:
    """The records that give a standby the ACLs of `primary`, which is a snapshot's metadata."""
    own_ids = values_under(image, stored.LOCAL_ACL)
    skipped_ids = _marks_for_predecessor(primary, stored.LOCAL_ACL, cluster_id)
    for acl_id in image.acls.entries:
        if acl_id not in primary.acls.entries and acl_id.hex() not in own_ids:
            yield RemoveAccessControlEntryRecord(id=acl_id)
    for record in primary.acls.records():
        if record.id not in image.acls.entries and record.id.hex() not in skipped_ids:
            yield record


def user_records(image: MetadataImage, primary: MetadataImage, cluster_id: str, node_users: Collection[str]) -> list[MetadataRecord]:
    """The records that give a standby the users of `primary`. Its nodes authenticate as `node_users`."""
    own_of_primary = _marks_for_predecessor(primary, stored.LOCAL_USER, cluster_id)
    own = _own_users(image, primary, node_users)
    present_users = {key.user for key in image.scram.credentials}
    separate = {*own, *own_of_primary, *present_users.intersection(node_users)}
    deleted = [key for key in image.scram.credentials if key not in primary.scram.credentials and key.user not in separate]
    records: list[MetadataRecord] = [RemoveUserScramCredentialRecord(name=key.user, mechanism=key.mechanism) for key in deleted]
    for (key, credential), record in zip(primary.scram.credentials.items(), primary.scram.records(), strict=True):
        if image.scram.credentials.get(key) != credential and key.user not in separate:
            records.append(record)
    digests = {user: _digest(primary, user) for user in sorted(separate & present_users)}
    earlier_digests = values_under(image, stored.SEPARATE_USER)
    outdated = values_under(image, stored.OUTDATED_USER)
    changed = [user for user, digest in digests.items() if user in outdated or earlier_digests.get(user) not in (None, "", digest)]
    records += value_changes(image, stored.LOCAL_USER, own)
    records += value_changes(image, stored.SEPARATE_USER, digests)
    records += value_changes(image, stored.OUTDATED_USER, dict.fromkeys(changed, ""))
    return records


def node_user_records(image: MetadataImage, node_users: Collection[str]) -> list[MetadataRecord]:
    """On a primary, confirm the marks of 0.6.0 for the users with which its nodes authenticate."""
    return [value_record(f"{stored.LOCAL_USER}{user}", stored.CONFIRMED) for user in unconfirmed_users(image) if user in node_users]


def unconfirmed_users(image: MetadataImage) -> list[str]:
    """The users whose passwords a rejoin with 0.6.0 may have kept from being copied."""
    state = standby_state(image)
    has_never_rejoined = bool(state.configured_link) and not state.generation
    if has_never_rejoined:
        return []
    marks = values_under(image, stored.LOCAL_USER)
    return sorted(user for user, mark in marks.items() if mark != stored.CONFIRMED and _digest(image, user))


def warnings(image: MetadataImage) -> Iterator[str]:
    if unconfirmed := unconfirmed_users(image):
        yield (
            f"this cluster may have an old password for {abbreviated(unconfirmed, NAMED_USERS_MAX)}, which Odradek 0.6.0 did not copy. "
            "Run `odradek user password USER` or `odradek user delete USER` on the primary. "
            "To keep a separate password in a standby, set it there instead"
        )
    if outdated := sorted(values_under(image, stored.OUTDATED_USER)):
        yield (
            f"the other cluster has changed or deleted the password of {abbreviated(outdated, NAMED_USERS_MAX)}, "
            "but this cluster has a separate one. Run `odradek user password USER` or `odradek user delete USER` here too"
        )


def _own_users(image: MetadataImage, primary: MetadataImage, node_users: Collection[str]) -> dict[str, str]:
    """The marks that remain. An unconfirmed one ends when the primary changes that password, or is known to have the same."""
    unconfirmed = unconfirmed_users(image)
    earlier_digests = values_under(image, stored.SEPARATE_USER)
    marks_of_primary = values_under(primary, stored.LOCAL_USER)
    own = {}
    for user, mark in values_under(image, stored.LOCAL_USER).items():
        if user not in unconfirmed or user in node_users:
            own[user] = stored.CONFIRMED
            continue
        digest = _digest(primary, user)
        was_changed = earlier_digests.get(user, digest) != digest
        is_current = digest == _digest(image, user) and user not in marks_of_primary
        if not was_changed and not is_current:
            own[user] = mark
    return own


def _marks_for_predecessor(primary: MetadataImage, prefix: str, cluster_id: str) -> dict[str, str]:
    """Any other standby copies everything, because it has to replace the primary."""
    return values_under(primary, prefix) if standby_values(primary).get(_PREDECESSOR) == cluster_id else {}


def _digest(image: MetadataImage, user: str) -> str:
    """A value that changes with the user's password. It is empty if the user has none."""
    keys = sorted(credential.stored_key for key, credential in image.scram.credentials.items() if key.user == user)
    return sha256(b"".join(keys)).hexdigest() if keys else ""
