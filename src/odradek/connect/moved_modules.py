"""The current path of each folder and module that has moved since release 0.6."""

from typing import Final

MOVES: Final = {
    "connectors.cdc": "cdc.common",
    "connectors.cdc.prerequisites": "plugin.prerequisites",
    "connectors.change_rows": "transforms.change_rows",
    "connectors.debezium_types": "data.debezium_types",
    "connectors.exactness": "plugin.exactness",
    "connectors.jdbc.address": "databases.address",
    "connectors.jdbc.connecting": "databases.connecting",
    "connectors.jdbc.database": "databases.database",
    "connectors.jdbc.deadlines": "databases.deadlines",
    "connectors.jdbc.library": "databases.library",
    "connectors.jdbc.targets": "connectors.targets",
    "connectors.mysql_changes": "cdc.mysql",
    "connectors.mysql_changes.error_codes": "databases.mysql_errors",
    "connectors.mysql_changes.listings": "databases.mysql_listings",
    "connectors.postgres": "databases.postgres",
    "connectors.postgres_changes": "cdc.postgres",
    "connectors.row_targets": "connectors.targets",
    "connectors.tls": "plugin.tls",
    "copying.loops": "worker.copy_loops",
    "copying.settings": "core.copy_settings",
    "copying.target": "plugin.row_target",
    "repair": "cdc.repair",
    "tasks.process_messages": "launching.process_messages",
    "tasks.process_task": "launching.process_task",
    "tasks.task_process": "launching.task_process",
    "tasks.task_run": "launching.task_run",
    "tasks.task_thread": "launching.task_thread",
}
