"""A replication flow: what is copied from one cluster to another, and how."""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.base.java.regex import compile_pattern
from odradek.mirror.core.clusters import MirroredCluster
from odradek.mirror.core.topic_names import Choice, Naming, is_selected

EVERYTHING: Final = Choice((re.compile(".*", re.DOTALL),))


def expressions(text: str) -> tuple[re.Pattern[str], ...]:
    """Compile a comma-separated list of regular expressions, as in MirrorMaker's settings.

    Raises:
        re.error: an expression is invalid.
    """
    return tuple(compile_pattern(one.strip()) for one in text.split(",") if one.strip())


TOPICS_EXCLUDED: Final = r"mm2.*\.internal,.*\.replica,__.*"
# These topic settings are specific to a cluster.
SETTINGS_EXCLUDED: Final = (
    r"follower\.replication\.throttled\.replicas,leader\.replication\.throttled\.replicas,message\.timestamp\.difference\.max\.ms,"
    r"log\.message\.timestamp\.before\.max\.ms,log\.message\.timestamp\.after\.max\.ms,message\.timestamp\.type,"
    r"unclean\.leader\.election\.enable,min\.insync\.replicas,"
    # These refer to the subjects of the source's registry.
    r"confluent\.(key|value)\.schema\.validation,confluent\.(key|value)\.subject\.name\.strategy,"
    r"confluent\.schema\.validation\.context\.name"
)
GROUPS_EXCLUDED: Final = "console-consumer-.*,connect-.*,__.*"
SCHEMAS_TOPIC: Final = "_schemas"
ALLOW_OPEN_TARGET: Final = "allow.open.target"
HAS_PASSWORDS: Final = "it has the passwords of Connect's connectors; add its name to topics to copy them, or to topics.exclude"
# The default name of Connect's config topic, and the names of its copies.
_CONNECT_CONFIGS: Final = re.compile(r"(.*\.)?connect-configs")
GROUPS_DEFAULT: Final = Choice(EVERYTHING.included, expressions(GROUPS_EXCLUDED))
TOPICS_DEFAULT: Final = Choice(EVERYTHING.included, expressions(TOPICS_EXCLUDED))
SETTINGS_EXCLUDED_DEFAULT: Final = Choice(expressions(SETTINGS_EXCLUDED))


@final
@dataclass(frozen=True, slots=True, kw_only=True)
class Flow:
    """An interval of 0 disables its activity."""

    source: MirroredCluster
    target: MirroredCluster
    naming: Naming
    topics: Choice = TOPICS_DEFAULT
    settings_excluded: Choice = SETTINGS_EXCLUDED_DEFAULT
    # The topics that the reverse flow copies under the same names.
    back: Choice | None = None
    copies_settings: bool = True
    access_interval_ms: int = 30_000
    # Whether a secured source may be copied to a target without authentication or ACLs.
    allows_open_target: bool = False
    with_heartbeats: bool = True
    replication_factor: int = 2
    refresh_interval_ms: int = 30_000
    groups: Choice = GROUPS_DEFAULT
    # Whether translated group offsets are committed in the target, in addition to being written as checkpoints.
    commits_groups: bool = False
    checkpoint_interval_ms: int = 10_000
    heartbeat_interval_ms: int = 1_000
    emits_syncs: bool = True
    syncs_in_source: bool = True
    # Whether a partition continues at the log start offset when records were deleted before they were copied.
    skips_deleted_records: bool = False
    checks_schemas: bool = True
    source_schemas_topic: str = SCHEMAS_TOPIC
    target_schemas_topic: str = SCHEMAS_TOPIC

    def __str__(self) -> str:
        return f"{self.source.alias}->{self.target.alias}"

    def turned_round(self) -> Flow:
        """The reverse flow, with the same replication policy."""
        naming = replace(self.naming, source=self.target.alias, target=self.source.alias)
        return replace(self, source=self.target, target=self.source, naming=naming, back=None)

    def copies(self, topic: str) -> bool:
        """Whether the name alone shows that the flow copies a source topic. `topic_selection` decides for the other selected topics."""
        return self.selects(topic) and not self.naming.came_through_target(topic)

    def selects(self, topic: str) -> bool:
        """Whether the flow copies a source topic, unless it came through the target."""
        if self.withholds(topic):
            return False
        return is_selected(topic, self.topics, self.naming, with_heartbeats=self.with_heartbeats) and not self.would_loop(topic)

    def may_copy_passwords(self, topic: str) -> bool:
        """The passwords of a secured source's connectors are copied only if `topics` has the name of their topic."""
        return not self.source.has_credentials or self.topics.names(topic)

    def withholds(self, topic: str) -> bool:
        """Whether a selected topic is skipped because its name shows that it has passwords."""
        return _CONNECT_CONFIGS.fullmatch(topic) is not None and self.topics.takes(topic) and not self.may_copy_passwords(topic)

    def copy_of(self, partition: TopicPartition) -> TopicPartition:
        return TopicPartition(self.naming.in_target(partition.topic), partition.partition)

    def would_loop(self, topic: str) -> bool:
        """Whether records would be copied in an endless cycle, because names are kept and both directions select the topic."""
        is_same_name = self.naming.keeps_names and not self.naming.is_heartbeats(topic)
        return is_same_name and self.back is not None and self.back.takes(topic) and self.topics.takes(topic)

    @property
    def transactional_id(self) -> str:
        return f"odradek-mirror-{self}"

    # Internal topics

    @property
    def places_topic(self) -> str:
        """The topic in the target that stores each partition's progress."""
        return f"mm2-offsets.{self.source.alias}.internal"

    @property
    def runs_topic(self) -> str:
        """The topic in the target that stores the offset mapping."""
        return f"mm2-copied-offsets.{self.source.alias}.internal"

    @property
    def failovers_topic(self) -> str:
        """The topic in the target that records failovers."""
        return f"mm2-failovers.{self.source.alias}.internal"

    @property
    def checkpoints_topic(self) -> str:
        """The topic in the target that stores translated group offsets."""
        separator = self.naming.separator
        return f"{self.source.alias}{separator}checkpoints{separator}internal"

    @property
    def offset_syncs_topic(self) -> str:
        """The topic in the source or target that stores the latest offset pairs for MirrorMaker 2."""
        separator, other = self.naming.separator, self.target if self.syncs_in_source else self.source
        return f"mm2-offset-syncs{separator}{other.alias}{separator}internal"
