"""Assembles a task and starts it in its own thread or process.

`task_run` picks what a configuration needs: a plain source or sink of `tasks`, a source with the repairs of `cdc`, or a sink of `copying`.
`task_thread` and `task_process` are the worker's two ways to run it, and `process_task` is the entry point of such a process.
"""
