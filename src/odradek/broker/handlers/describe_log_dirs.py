"""DescribeLogDirs (key 35): the partitions in each log directory, their sizes, and the free space (KIP-113, KIP-827).

Version 2: flexible (KIP-482).
Version 3: the response has a top-level error code.
Version 4: each directory has its total and usable bytes.
Version 5: each directory has a cordoned flag.
"""

from __future__ import annotations

import os
from collections.abc import Awaitable
from typing import TYPE_CHECKING, Final, cast

from odradek.base.error_codes import ErrorCode
from odradek.base.steps import Steps
from odradek.broker.logs.log_sizes import LogSizes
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

if TYPE_CHECKING:
    from odradek.broker.node import Node

LOGS_PER_STEP: Final = 200


def handle(
    node: Node, request: DescribeLogDirsRequest, context: RequestContext
) -> DescribeLogDirsResponse | Awaitable[DescribeLogDirsResponse]:
    """Describe every configured directory, including failed ones. A null topic list selects all partitions."""
    return node.slices.run(_describe_all(node, request, context.api_version))


def _describe_all(node: Node, request: DescribeLogDirsRequest, version: int) -> Steps[DescribeLogDirsResponse]:
    wanted = None if request.topics is None else {(topic.topic, index) for topic in request.topics for index in topic.partitions}
    found = []
    for directory in list(node.logs.directories):
        result = yield from _describe(node, directory, LogSizes(version, wanted))
        found.append(result)
    return DescribeLogDirsResponse(results=found + _never_opened(node))


def _describe(node: Node, directory: LogDirectory, sizes: LogSizes) -> Steps[DescribeLogDirsResult]:
    path = os.path.abspath(directory.path)
    if not directory.is_online:
        return DescribeLogDirsResult(error_code=ErrorCode.KAFKA_STORAGE_ERROR, log_dir=path)
    try:
        total_bytes, usable_bytes = directory.total_bytes(), directory.usable_bytes()
    except OSError:
        return DescribeLogDirsResult(error_code=ErrorCode.KAFKA_STORAGE_ERROR, log_dir=path)
    knows_cordoned = node.image.features.metadata_version_or_minimum >= CORDONED_DIRECTORIES_SINCE
    logs = node.logs.logs_in(directory)
    for start in range(0, len(logs), LOGS_PER_STEP):
        yield
        sizes.add_logs(logs[start : start + LOGS_PER_STEP], node.logs.by_partition)
    for future in node.moves.coming_to(directory):
        name = future.topic_partition
        if node.logs.get(name) is not None:
            sizes.add(name.topic, name.partition, future.size, future.offset_lag, is_future=True)
    topics = [DescribeLogDirsTopic(topic, cast("list[DescribeLogDirsPartition]", encoded)) for topic, encoded in sizes.by_topic().items()]
    return DescribeLogDirsResult(
        log_dir=path,
        topics=topics,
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
