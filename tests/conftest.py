"""What every test shares: Hypothesis's settings, seeds that are printed on failure, and no stale code.

A compiled module wins over its source. Tests of a source that was changed after it was compiled would check something else than what one
reads, so such a run is refused.

A failed test is never run again (`support/setup_retries.py`).

`tiers.py` selects the tests of a run, `sampling.py` seeds them, and `ordering.py` orders them for parallel workers.
"""

from __future__ import annotations

import gc
import logging
import os
import shlex
import ssl
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import pytest

from odradek.base.interpreted import stale_modules
from odradek.base.structured_log import ROOT_LOGGER_NAME
from tests import cpu_times, hypothesis_settings, ordering, resuming, sampling, skips, tiers
from tests.support.setup_retries import SetupRetry

YOUNG_OBJECTS_MAX: Final = 10_000


def pytest_addoption(parser: pytest.Parser) -> None:
    resuming.pytest_addoption(parser)


@pytest.hookimpl(tryfirst=True)
def pytest_configure(config: pytest.Config) -> None:
    """Runs before the Hypothesis plugin reads `--hypothesis-seed`."""
    sampling.configure()
    tiers.configure(config)
    resuming.pytest_configure(config)
    load_certificates_on_demand()
    # OpenBLAS's threads spin after each import of NumPy.
    os.environ.setdefault("OPENBLAS_NUM_THREADS", "1")
    config.pluginmanager.register(skips)
    config.pluginmanager.register(cpu_times)
    hypothesis_settings.pytest_configure(config)


def load_certificates_on_demand() -> None:
    """Each `httpx.get` would parse a whole CA bundle, which takes 0.1 s. OpenSSL reads a CA directory only when it needs a certificate."""
    paths = ssl.get_default_verify_paths()
    if paths.cafile and paths.capath and Path(paths.cafile).resolve().parent == Path(paths.capath).resolve():
        os.environ["SSL_CERT_DIR"] = paths.capath
        os.environ.pop("SSL_CERT_FILE", None)


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    return tiers.is_ignored(config, collection_path) or None


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """The modules and collected tests live until the end, so the garbage collector need not scan them again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.set_threshold(YOUNG_OBJECTS_MAX)
        gc.enable()


@pytest.fixture(scope="module", autouse=True)
def frozen_survivors():
    """What outlives a test file, such as imported libraries and caches, would slow down every later collection."""
    yield
    gc.collect()
    gc.freeze()


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    tiers.deselect_other_tiers(config, items)
    if "PYTEST_XDIST_WORKER" in os.environ:
        items.sort(key=lambda item: ordering.position(item.nodeid.partition("::")[0]))


def pytest_runtest_logreport(report: pytest.TestReport) -> None:
    """A run is long, so a failure is named immediately."""
    if report.failed and "PYTEST_XDIST_WORKER" not in os.environ:
        print(f"\nfailed in its {report.when}: {report.nodeid}", flush=True)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    skipped = Counter(report.longrepr[2].removeprefix("Skipped: ") for report in terminalreporter.getreports("skipped"))
    for reason, count in skipped.most_common():
        terminalreporter.write_line(f"skipped {count}: {reason}")
    retries = [one for one in terminalreporter.stats.get("warnings", []) if SetupRetry.__name__ in one.message]
    terminalreporter.write_line(f"server starts retried after a timeout or a port clash: {len(retries)}")
    seed = sampling.run_seed()
    if seed != sampling.FIXED:
        terminalreporter.write_line(f"`{sampling.SEED_VARIABLE}={seed} pytest TEST_ID` repeats a test's input")
    for report in [*terminalreporter.getreports("failed"), *terminalreporter.getreports("error")]:
        terminalreporter.write_line(f"to repeat: {sampling.SEED_VARIABLE}={seed} pytest {shlex.quote(report.nodeid)}")
        if seed != sampling.FIXED:
            terminalreporter.write_line(f"for tests/kept_seeds.txt: {seed} {report.nodeid}")
    if tiers.omits_tests(config):
        terminalreporter.write_line(tiers.summary(config))


def pytest_sessionstart(session: pytest.Session) -> None:
    """Refuse to test compiled modules that are older than their source."""
    stale = stale_modules()
    if stale:
        raise pytest.UsageError(f"{', '.join(stale)}: compiled before the source was changed; run `make compile`, or set ODRADEK_PURE=1")


@pytest.fixture(autouse=True)
def logging_as_it_was() -> Iterator[None]:
    """A command that ran in this process has set up logging for itself; the next test wants to see what is logged."""
    root = logging.getLogger(ROOT_LOGGER_NAME)
    handlers, level, propagate = root.handlers[:], root.level, root.propagate
    yield
    root.handlers[:], root.propagate = handlers, propagate
    root.setLevel(level)


@pytest.fixture(scope="module", autouse=True)
def forgotten_tls_contexts():
    """A service reports the certificates of its whole process, which must not include those that an earlier file left behind."""
    yield
    if (module := sys.modules.get("odradek.net.renewing_tls")) is not None:
        module._contexts.clear()


@pytest.fixture(scope="module", autouse=True)
def forgotten_lost_records():
    """Tests abandon producers with failed records, which would make this process exit with status 120."""
    yield
    if (module := sys.modules.get("odradek.client.producer.exit_status")) is not None:
        module.forget_all()


@pytest.fixture(autouse=True)
def restored_umask():
    """A command that prepares a secured node in this process restricts the umask."""
    os.umask(before := os.umask(0o022))
    yield
    os.umask(before)
