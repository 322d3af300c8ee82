"""Runs the clients of `odradek bench`: one in this process, or several in subprocesses that start together.

A subprocess reads its plan as one line on stdin, so that no password appears in the process list. It prints `ready`, waits for another
line, and then prints its measurements as JSON lines. Ctrl-C reaches every subprocess, and each still reports its results.
"""

from __future__ import annotations

import argparse
import asyncio
import json
import sys
from collections.abc import Sequence
from dataclasses import asdict, replace
from typing import Any, Final

from odradek.base.errors import OdradekError
from odradek.base.process.own_program import own_program
from odradek.cli.bench.latencies import Latencies
from odradek.cli.bench.work import Measured, Plan, measure
from odradek.cli.common.chosen_cluster import failure_of
from odradek.cli.output.report import Report
from odradek.cli.output.status_line import status_line
from odradek.cli.output.table import lines_of
from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.records.steady_producer import interruption

CLIENTS_MAX: Final = 64
_LINE_BYTES_MAX: Final = 1 << 24
_MEGABYTE: Final = 1_000_000


def run_bench(options: argparse.Namespace, plan: Plan) -> int:
    """Run the benchmark and print the summary, even if the run was interrupted."""
    measured, is_interrupted = asyncio.run(_run(options, plan))
    row = _summary(plan, measured)
    Report(lines_of(options.output, list(row), [row])).show()
    return ExitCode.INTERRUPTED if is_interrupted else ExitCode.DONE


def _summary(plan: Plan, measured: Measured) -> dict[str, object]:
    seconds = measured.seconds or 1e-9
    return {
        "records": measured.records,
        "seconds": round(measured.seconds, 3),
        "records_per_s": round(measured.records / seconds),
        "mb_per_s": round(measured.bytes / seconds / _MEGABYTE, 2),
        **measured.latencies.summary(),
    }


async def _run(options: argparse.Namespace, plan: Plan) -> tuple[Measured, bool]:
    line = status_line()

    def show(measured: Measured) -> None:
        line.show(_progress(plan, measured))

    with interruption() as stopped:
        try:
            if options.clients == 1:
                return await measure(plan, _at_once, show, stopped), stopped.is_set()
            return await _in_processes(_shared(plan, options.clients), show), stopped.is_set()
        finally:
            line.clear()


async def _at_once() -> None:
    """Return immediately: a single client has no others to wait for."""


def _progress(plan: Plan, measured: Measured) -> str:
    rate = measured.records / (measured.seconds or 1e-9)
    left = "" if plan.count is None or not rate else f", {(plan.count - measured.records) / rate:,.0f} s left"
    return f"{measured.records:,} records, {rate:,.0f} a second, {measured.bytes / (measured.seconds or 1e-9) / _MEGABYTE:,.1f} MB/s{left}"


def _shared(plan: Plan, clients: int) -> list[Plan]:
    """Split the plan among the clients."""
    return [
        replace(
            plan,
            client=client,
            clients=clients,
            count=None if plan.count is None else plan.count // clients + (client < plan.count % clients),
            rate=None if plan.rate is None else plan.rate / clients,
        )
        for client in range(clients)
    ]


async def _in_processes(plans: Sequence[Plan], show: Any) -> Measured:
    said: list[dict[str, Any]] = [{} for _ in plans]
    processes = [
        await asyncio.create_subprocess_exec(
            *own_program(__name__), stdin=asyncio.subprocess.PIPE, stdout=asyncio.subprocess.PIPE, limit=_LINE_BYTES_MAX
        )
        for _ in plans
    ]

    async def follow(index: int, process: asyncio.subprocess.Process) -> None:
        assert process.stdout is not None
        while line := await process.stdout.readline():
            said[index] = json.loads(line)
            if "error" in said[index]:
                raise CommandFailed(said[index]["error"], help_line=said[index]["help"])
            show(_together(said))
        if await process.wait() or not said[index].get("is_done"):
            raise CommandFailed(f"client {index + 1} of {len(plans)} exited before it finished")

    async def begin(process: asyncio.subprocess.Process, plan: Plan) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        process.stdin.write(json.dumps(asdict(plan)).encode() + b"\n")
        line = await process.stdout.readline()
        if line != b'"ready"\n':
            found = json.loads(line or b"{}")
            raise CommandFailed(found.get("error", "a client exited before it started"), help_line=found.get("help"))

    try:
        await asyncio.gather(*map(begin, processes, plans))
        for process in processes:
            assert process.stdin is not None
            process.stdin.write(b"go\n")
        await asyncio.gather(*(follow(index, process) for index, process in enumerate(processes)))
    finally:
        for process in processes:
            if process.returncode is None:
                process.kill()
                await process.wait()
    return _together(said)


def _together(said: Sequence[dict[str, Any]]) -> Measured:
    """Combine the clients' results. They start together, so the slowest client determines the duration."""
    return Measured(
        records=sum(one.get("records", 0) for one in said),
        bytes=sum(one.get("bytes", 0) for one in said),
        seconds=max(one.get("seconds", 0.0) for one in said),
        latencies=Latencies.merged([one["latencies"] for one in said if "latencies" in one]),
    )


# Client subprocess


def _say(what: object) -> None:
    print(json.dumps(what), flush=True)


async def _client(plan: Plan) -> None:
    async def ready() -> None:
        _say("ready")
        # Blocking is fine: this process has nothing to do until all clients are ready.
        if not sys.stdin.readline():
            raise CommandFailed("the parent command of this client has exited")

    def tell(measured: Measured) -> None:
        _say({"records": measured.records, "bytes": measured.bytes, "seconds": measured.seconds})

    with interruption() as stopped:
        done = await measure(plan, ready, tell, stopped)
    _say(
        {
            "records": done.records,
            "bytes": done.bytes,
            "seconds": done.seconds,
            "latencies": done.latencies.as_data(),
            "is_done": True,
        }
    )


def client_main() -> int:
    """Run one client subprocess. Its plan is the first line of stdin."""
    plan = Plan(**json.loads(sys.stdin.readline()))
    try:
        asyncio.run(_client(plan))
    except (CommandFailed, OdradekError, OSError) as error:
        failure = failure_of(error)
        _say({"error": failure.what, "help": failure.help_line})
    return 0


if __name__ == "__main__":
    sys.exit(client_main())
