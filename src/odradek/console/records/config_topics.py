"""Keeps SQL statements and dry runs away from Connect's config topic.

Their results cannot be redacted, because a function or a transformation can reshape a secret.
"""

from __future__ import annotations

from collections.abc import Collection

from odradek.console.cluster.access import Access
from odradek.console.errors import Failure
from odradek.web.connect_topics import USUAL_CONFIG_NAME, topic_kind


async def reject_config_topics(access: Access, names: Collection[str]) -> None:
    """Raise Failure if one of these topics is a config topic. Names match in any case, as in SQL."""
    if not names:
        return
    wanted = {name.upper() for name in names}
    topics = {name: one for name, one in (await access.admin.describe_topics(None)).topics.items() if name.upper() in wanted}
    # Connect requires its config topic to have one partition.
    found = [name for name, topic in topics.items() if len(topic.partitions) == 1 and await topic_kind(access.admin, name) == "config"]
    found += [name for name in names if USUAL_CONFIG_NAME.search(name) and name.upper() not in map(str.upper, topics)]
    if found:
        detail = "It can contain passwords, which the console cannot hide in this result. The topic's Records page shows it without them."
        raise Failure(f"{min(found)} is a Connect config topic", detail, status=403)
