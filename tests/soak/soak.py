"""Runs the tutorial's pipeline under seeded faults: python -m tests.soak.soak --minutes 60 [--seed N]

The seed decides the events, but not their timing. The first part of a run has every kind of event, and kills every process. The rest
restarts nothing, and memory, descriptors and files must level off in it. A failed run keeps its directory, with the log of each process.

Each target of the pipeline must equal its source or report the gap.
"""

import argparse
import json
import random
import shutil
import signal
import sys
import tempfile
import time
from contextlib import closing, contextmanager
from pathlib import Path

from tests.soak import resources
from tests.soak.deployment import NODES, SERVICES, Deployment
from tests.soak.events import FAULTS, ROUTINE, Events

FAULTS_SHARE = 0.6
# Events start no more often than this, which keeps the load light.
EVENT_INTERVAL_S = 20


@contextmanager
def deployed():
    # Unlike pytest's directories, this one is open to the user that PostgreSQL runs as.
    directory = Path(tempfile.mkdtemp(prefix="odradek-soak-")).resolve()
    directory.chmod(0o755)
    print(f"logs and data: {directory}", flush=True)
    with closing(Deployment(directory)) as deployment:
        deployment.set_up()
        yield deployment
    shutil.rmtree(directory)


def turns(duration_s, count_min):
    """A slow machine or a short duration makes the phase longer, so that no check is omitted."""
    end_s, count = time.monotonic() + duration_s, 0
    while (started_s := time.monotonic()) < end_s or count < count_min:
        yield
        count += 1
        time.sleep(max(started_s + EVENT_INTERVAL_S - time.monotonic(), 0))


def soak(deployment, events, seed, duration_s):
    weights = FAULTS | ROUTINE
    required = [*weights, *["kill_node"] * len(NODES), *["kill_service"] * (len(SERVICES) - 1)]
    random.Random(seed).shuffle(required)
    for _ in turns(duration_s * FAULTS_SHARE, len(required)):
        events.run(required.pop() if required else events.draw(weights))
    samples = []
    for _ in turns(duration_s * (1 - FAULTS_SHARE), resources.SAMPLES_MIN):
        events.run(events.draw(ROUTINE))
        samples.append(resources.sample(deployment))
        print("  sample", json.dumps({" ".join(key): round(value, 1) for key, value in sorted(samples[-1].items())}), flush=True)
    for (name, unit), (before, after) in resources.levels(samples).items():
        print(f"{name:10} {before:8.0f} -> {after:8.0f} {unit}")
    assert not resources.growing(samples), f"still growing: {resources.growing(samples)}"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--seed", type=int, default=random.randrange(1 << 31))
    parser.add_argument("--events", nargs="+", choices=[*FAULTS, *ROUTINE], metavar="EVENT", help="run only these, in this order")
    options = parser.parse_args()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    print(f"seed {options.seed}", flush=True)
    with deployed() as deployment:
        events = Events(deployment, options.seed)
        for name in options.events or ():
            events.run(name)
        if not options.events:
            soak(deployment, events, options.seed, options.minutes * 60)
    print("clean")


if __name__ == "__main__":
    main()
