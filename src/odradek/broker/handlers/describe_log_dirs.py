"""DescribeLogDirs (key 35): the partitions in each log directory, their sizes, and the free space (KIP-113, KIP-827).

Version 2: flexible (KIP-482).
Version 3: the response has a top-level error code.
Version 4: each directory has its total and usable bytes.
Version 5: each directory has a cordoned flag.
"""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from odradek.base.error_codes import ErrorCode
from odradek.base.steps import Steps
from odradek.broker.requests.context import RequestContext
from odradek.config.broker.precedence import log_directories
from odradek.metadata.feature_levels import CORDONED_DIRECTORIES_SINCE
from odradek.protocol.messages.describe_log_dirs import (
    DescribeLogDirsPartition,
    DescribeLogDirsRequest,
    DescribeLogDirsResponse,
    DescribeLogDirsResult,
    DescribeLogDirsTopic,
)
from odradek.storage.directories.log_directory import LogDirectory
from odradek.storage.log.log import Log

if TYPE_CHECKING:
    from odradek.broker.node import Node


def handle(
    node: Node, request: DescribeLogDirsRequest, context: RequestContext
) -> DescribeLogDirsResponse | Awaitable[DescribeLogDirsResponse]:
    """Describe every configured directory, including failed ones. A null topic list selects all partitions."""
    return node.slices.run(_describe_all(node, request))


def _describe_all(node: Node, request: DescribeLogDirsRequest) -> Steps[DescribeLogDirsResponse]:
    if request.topics is None:

        def is_wanted(log: Log) -> bool:
            return True
    else:
        wanted = {(topic.topic, index) for topic in request.topics for index in topic.partitions}

        def is_wanted(log: Log) -> bool:
            return log.topic_partition in wanted

    found = []
    for directory in list(node.logs.directories):
        result = yield from _describe(node, directory, is_wanted)
        found.append(result)
    return DescribeLogDirsResponse(results=found + _never_opened(node))


def _describe(node: Node, directory: LogDirectory, is_wanted: Callable[[Log], bool]) -> Steps[DescribeLogDirsResult]:
    path = os.path.abspath(directory.path)
    if not directory.is_online:
        return DescribeLogDirsResult(error_code=ErrorCode.KAFKA_STORAGE_ERROR, log_dir=path)
    try:
        total_bytes, usable_bytes = directory.total_bytes(), directory.usable_bytes()
    except OSError:
        return DescribeLogDirsResult(error_code=ErrorCode.KAFKA_STORAGE_ERROR, log_dir=path)
    knows_cordoned = node.image.features.metadata_version_or_minimum >= CORDONED_DIRECTORIES_SINCE
    partitions_by_topic: dict[str, list[DescribeLogDirsPartition]] = defaultdict(list)
    for log in list(node.logs.logs_in(directory)):
        yield
        if is_wanted(log) and node.logs.get(log.topic_partition) is log:
            name = log.topic_partition
            partitions_by_topic[name.topic].append(
                DescribeLogDirsPartition(
                    partition_index=name.partition,
                    partition_size=log.size,
                    offset_lag=max(log.high_watermark - log.log_end_offset, 0),
                )
            )
    for future in node.moves.coming_to(directory):
        name = future.topic_partition
        copied = node.logs.get(name)
        if copied is None or not is_wanted(copied):
            continue
        partitions_by_topic[name.topic].append(
            DescribeLogDirsPartition(
                partition_index=name.partition, partition_size=future.size, offset_lag=future.offset_lag, is_future_key=True
            )
        )
    return DescribeLogDirsResult(
        log_dir=path,
        topics=[DescribeLogDirsTopic(name=topic, partitions=partitions) for topic, partitions in partitions_by_topic.items()],
        total_bytes=total_bytes,
        usable_bytes=usable_bytes,
        is_cordoned=knows_cordoned and directory.path in node.logs.directories.cordoned_paths,
    )


def _never_opened(node: Node) -> list[DescribeLogDirsResult]:
    """Return results for the configured directories that could not be opened at startup."""
    opened = {os.path.abspath(directory.path) for directory in node.logs.directories}
    configured = [os.path.abspath(path) for path in log_directories(node.settings)]
    return [
        DescribeLogDirsResult(error_code=ErrorCode.KAFKA_STORAGE_ERROR, log_dir=path)
        for path in dict.fromkeys(configured)
        if path not in opened
    ]
