"""`failing_worker.py APPLICATION_ID SOURCE SINK SETTINGS_AS_JSON`: the input makes a worker process raise or die."""

import json
import os
import signal
import sys
from contextlib import asynccontextmanager

from odradek.streams import Streams
from odradek.streams.runtime.launcher import run


def obey(command):
    if command == "die":
        os.kill(os.getpid(), signal.SIGKILL)
    raise ValueError(command)


def process_id(worker):
    return os.getpid()


@asynccontextmanager
async def report(instance):
    await instance.wait_until_running()
    processes = {os.getpid(), *await instance.call(process_id)}
    print(f"{len(processes)} processes, workers {[worker.number for worker in await instance.status()]}", flush=True)
    yield


if __name__ == "__main__":
    application_id, source, sink, settings = sys.argv[1:]
    app = Streams(application_id, json.loads(settings))
    app.stream(source, value=str).foreach(obey)
    instance = app.start()
    instance.services.append(report)
    run(instance)
