"""The weeks of one run. This process must already be on the moved clock.

Monday   the shop writes, and every result is compared with the ledger
Sunday   six days later: the results again, the churn, the checks of expiry, and a sample of all figures
between  one day later: the week's events
end      the platform's data is deleted, and restored from its backup
"""

import json
import random
import re
import time
from contextlib import ExitStack, closing

from tests.support.database_server import DatabaseServer
from tests.year import disk, growth, schedule
from tests.year.backup import Backup
from tests.year.churn import Churn
from tests.year.clock import DAY_S, MovedClock, without_shared_memory
from tests.year.deployment import PROGRAMS, Deployment, node_names
from tests.year.events import Events
from tests.year.expiry import Expiry
from tests.year.meter import Meter
from tests.year.plants import planted_source
from tests.year.shop import Shop
from tools.check_release import LAST_RELEASE, PROJECT, unpack_source

UNEXPECTED_ERROR = re.compile(r"^.*(background task failed|callback failed|housekeeping failed|never retrieved).*", re.MULTILINE)


class Run(ExitStack):
    def __init__(self, directory, options):
        super().__init__()
        self._directory, self._options = directory, options
        self._clock = MovedClock()
        self._samples = []
        self._started_s = time.monotonic()

    def set_up(self):
        directory, options = self._directory, self._options
        source = PROJECT / "src"
        if options.plant:
            source = planted_source(source, options.plant, directory / "planted")
        nodes = node_names(options.nodes)
        if options.events is None:
            self._plan = schedule.plan(random.Random(options.seed), options.weeks, nodes)
        else:
            self._plan = schedule.Schedule({1: [tuple(event.split(":")) for event in options.events]}, options.weeks - 1)
        first_source = source
        if ("upgrade",) in self._plan.events[1]:
            first_source = unpack_source(LAST_RELEASE, directory)
        with without_shared_memory():
            database = self.enter_context(DatabaseServer("postgresql"))
        path = self.enter_context(disk.mounted(directory / "disk"))
        self._deployment = deployment = Deployment(directory, path, first_source, nodes=nodes, is_secured=options.secure)
        self.callback(deployment.kill)
        deployment.start_platform()
        self._shop = self.enter_context(Shop(deployment, database, random.Random(f"shop {options.seed}")))
        self._shop.set_up()
        self._meter = Meter(deployment)
        self._churn = self.enter_context(closing(Churn(deployment, self._shop, self._meter)))
        self._expiry = Expiry(deployment, self._shop.admin)
        self._backup = Backup(deployment, self._shop)
        self._events = Events(deployment, self._shop, self._meter, self._clock, random.Random(f"events {options.seed}"), source)

    def run(self):
        """Raises AssertionError."""
        options = self._options
        plan = self._plan
        for week in range(1, options.weeks + 1):
            self._report(f"week {week}")
            sample = self._week(week)
            for name, *arguments in plan.events.get(week, ()):
                self._report(" ".join(["  " + name, *arguments]))
                self._churn.close()
                getattr(self._events, name)(*arguments)
            self._record(week, sample | self._meter.take_starts())
            self._check_logs()
        assert self._expiry.expired_count > 0, "nothing has expired"
        self._report(f"{len(self._shop.ledger.payments)} payments and {len(self._shop.ledger.jobs)} jobs equal the ledger")
        self._deployment.stop()
        self._report(f"the run took {self._deployment.cpu_s():.0f} CPU s")
        self._judge(plan.steady_count)
        self._backup.restore()
        self._check_logs()
        self._report("the platform continues from its backup, and equals the ledger")

    def _week(self, week):
        shop, meter = self._shop, self._meter
        meter.note_processes()
        self._expiry.write_witness("monday")
        with meter.operation("the shop's writes"):
            shop.write(self._options.transactions)
            shop.check()
        # libfaketime also moves the CPU clocks, so no operation may include this.
        self._clock.move(6 * DAY_S)
        with meter.operation("a base of the backup", "backup"):
            self._expiry.write_witness("sunday")
            shop.check()
            self._churn.run(week)
            self._backup.check()
        self._expiry.check()
        self._events.check_certificates()
        assert self._deployment.pids() == meter.pids, f"a process was restarted: {self._deployment.log('up')[-2_000:]}"
        sample = meter.take_sample(shop.admin, week)
        self._clock.move(DAY_S)
        return sample

    def _record(self, week, sample):
        # The last release has other costs.
        if week > 1:
            self._samples.append(sample)
        with (self._directory / "samples.jsonl").open("a") as file:
            print(json.dumps({" of ".join(figure): value for figure, value in sample.items()}), file=file)

    def _check_logs(self):
        for name in ("up", *PROGRAMS):
            failure = UNEXPECTED_ERROR.search(self._deployment.log(name))
            assert failure is None, f"{name}.log has an unexpected error: {failure[0]}"

    def _judge(self, steady_count):
        trends = growth.trends(self._samples, steady_count)
        for trend in trends:
            if trend.kind not in ("disk", "files") or trend.name == "everything":
                print(trend)
        if not trends:
            print("the run is too short for a verdict on growth")
        growing = [str(trend) for trend in trends if trend.is_growing]
        assert not growing, "still growing:\n  " + "\n  ".join(growing)

    def _report(self, text):
        wall_s = time.monotonic() - self._started_s
        print(f"{wall_s:5.0f} s  day {self._clock.offset_s // DAY_S:3}  {text}", flush=True)
