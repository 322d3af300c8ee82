"""Recognizes the internal topics of Streams applications by their names."""

import re
from typing import Final

# A regular expression. The topics of a foreign-key join have the upper-case form unless the join has a name.
STREAMS_TOPIC_SUFFIX: Final = (
    r"-(?:changelog|repartition|subscription-(?:registration|response)-topic|SUBSCRIPTION-(?:REGISTRATION|RESPONSE)-[0-9]+-topic)"
)


def is_streams_topic(name: str) -> bool:
    return re.fullmatch(f".+{STREAMS_TOPIC_SUFFIX}", name) is not None


def is_repartition_topic(name: str) -> bool:
    """Those of a foreign-key join count too."""
    return is_streams_topic(name) and not name.endswith("-changelog")
