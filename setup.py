"""Compiles the modules in `src/odradek/compiled_modules.txt` with mypyc where possible. An install never fails because it cannot compile.

The rest of the distribution is declared in pyproject.toml. pip hides build output, so the outcome is also written to
`odradek/compilation.txt`, which an interpreted node and `odradek version -v` show.

`ODRADEK_PURE=1` skips compiling. `ODRADEK_REQUIRE_COMPILED=1` fails the build if it cannot compile, for CI. `ODRADEK_COMPILE=later` leaves
compiled modules untouched; the Makefile uses it and compiles in a separate step. `ODRADEK_LINE_TABLES=1` adds line tables for profilers,
and leaves the machine code unchanged.
"""

from __future__ import annotations

import gc
import os
import runpy
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
import tomllib
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from setuptools import Distribution, Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.command.sdist import sdist

ROOT: Final = Path(__file__).resolve().parent
SOURCE: Final = Path("src")
# The library that all compiled modules share has a fixed name, so that a rebuild replaces it.
GROUP_NAME: Final = "odradek"
SHARED_LIBRARY: Final = f"{GROUP_NAME}__mypyc"
# Where mypyc writes its C.
C_FILES: Final = ROOT / "build" / "mypyc"
# For each optimization level: enough compilation units to keep the cores busy, and few enough that their shared headers cost little.
C_UNITS_COUNT: Final = 4
# Level 2 takes nearly twice as long to compile as level 1. It pays only on the path of a small produce request.
FULLY_OPTIMIZED: Final = ("net.", "wire.", "records.", "broker.dispatch", "broker.produce.", "storage.log.", "storage.segment.")
# A file with this many entry points is hardly larger than a file with one.
ENTRY_POINTS_PER_FILE: Final = 16
# The hand-written modules are C23. GCC before 14 and Clang before 18 know that standard by the second name.
C23_OPTIONS: Final = ("-std=gnu23", "-std=gnu2x")


class NotCompiled(Exception):
    """The modules stay interpreted; the message gives the reason."""


class WithExtensions(Distribution):
    """Declares that there are extensions. The actual list is known only after mypy has read the sources."""

    def has_ext_modules(self) -> bool:
        return True


class BuildSources(build_py):
    """Copies the sources into an empty directory, so that a module deleted since the last build is not installed, and adds the commit."""

    def run(self) -> None:
        if self.editable_mode:
            super().run()
            return
        shutil.rmtree(Path(self.build_lib) / "odradek", ignore_errors=True)
        super().run()
        record_commit(Path(self.build_lib))


class SdistWithCommit(sdist):
    def make_release_tree(self, base_dir: str, files: list[str]) -> None:
        super().make_release_tree(base_dir, files)
        record_commit(Path(base_dir) / SOURCE)


def record_commit(target: Path) -> None:
    package = ROOT / SOURCE / "odradek"
    commit = runpy.run_path(str(package / "base" / "release.py"))["commit_of"](package)
    file = target / "odradek" / "commit.txt"
    # It can be a hard link to the file in the checkout.
    file.unlink(missing_ok=True)
    file.write_text(f"{commit}\n", encoding="ascii")


class BuildCompiled(build_ext):
    """Compiles all modules or none, because they share one library.

    Odradek ignores compiled modules unless that library exists (`base/source_finder.py`). It is removed first and published last, so a
    checkout works during a build and after an interrupted one.
    """

    def run(self) -> None:
        if os.environ.get("ODRADEK_COMPILE") == "later":
            self.extensions = []
            note = ROOT / SOURCE / "odradek" / "compilation.txt"
            if not note.exists():
                note.write_text("interpreted, because nothing has been compiled yet\n", encoding="utf-8")
            return
        with only_build():
            self.replace_compiled()

    def replace_compiled(self) -> None:
        self.started_s = time.time()
        self.is_for_checkout = bool(self.inplace)
        target = ROOT / SOURCE if self.is_for_checkout else Path(self.build_lib)
        remove_compiled(target)
        store_note(target, "interpreted, because the build has not finished")
        for name in sorted(set(listed_modules()) - set(hot_modules())):
            print(f"odradek: {name} is listed for compilation but has no source file; skipping it")
        try:
            self.compile()
            outcome = f"compiled: {', '.join(hot_modules())}"
        except NotCompiled as reason:
            remove_compiled(target)
            self.extensions = []
            outcome = f"interpreted, because {reason}"
        self.inplace = self.is_for_checkout
        write_note(target, outcome)

    def compile(self) -> None:
        """Translate to C and build.

        Raises:
            NotCompiled: for any reason.
        """
        if os.environ.get("ODRADEK_PURE") == "1":
            raise NotCompiled("ODRADEK_PURE=1 was set during the build")
        standard = c23_option()
        self.library, *entry_points = translated_to_c(hot_modules())
        self.links = gather_entry_points(entry_points)
        built_entry_points = [extension for extension in entry_points if extension.name not in self.links]
        self.distribution.ext_modules = [self.library, *built_entry_points, *written_in_c(standard)]
        # Finalize again now that the extensions exist. The first pass turned this option into a value that is not valid input.
        self.swig_opts = None
        self.parallel = True
        # Build everything, because an interrupted build leaves files that look up to date. With `CC='ccache cc'`, little is compiled again.
        self.force = True
        self.finalize_options()
        try:
            super().run()
        except (Exception, SystemExit) as error:
            raise NotCompiled(f"the C compiler failed ({error})") from error

    def build_extensions(self) -> None:
        self.library.extra_objects = self.compile_library()
        self.library.sources = []
        super().build_extensions()
        self.link_entry_points()

    def compile_library(self) -> list[str]:
        """Return the shared library's object files. setuptools would compile the files of one extension on one core."""

        def compile_unit(unit: str) -> list[str]:
            # Nobody can act on a warning about generated code, and finding warnings takes a tenth of the time.
            options = [*self.library.extra_compile_args, f"-O{levels[unit]}", "-w"]
            return self.compiler.compile([unit], self.build_temp, include_dirs=self.library.include_dirs, extra_postargs=options)

        levels = {unit: level for level in (1, 2) for unit in gather_sources(self.library.sources, level)}
        objects: list[str] = []
        with ThreadPoolExecutor(os.cpu_count()) as threads:
            for compiled in threads.map(compile_unit, levels):
                objects += compiled
                print(f"odradek: {len(objects)} of {len(levels)} C files compiled after {time.time() - self.started_s:.0f} s", flush=True)
        return objects

    def link_entry_points(self) -> None:
        for name, target in self.links.items():
            path = self.get_ext_fullpath(name)
            self.mkpath(os.path.dirname(path))
            self.copy_file(self.get_ext_fullpath(target), path, link="hard")

    def copy_extensions_to_source(self) -> None:
        for extension in self.extensions:
            if extension.name != SHARED_LIBRARY:
                self.publish(extension.name)
        self.link_entry_points()
        self.publish(SHARED_LIBRARY)

    def publish(self, name: str) -> None:
        """Copy one file atomically. It gets the build's start time, so that a source edited during the build counts as newer."""
        target = self.get_ext_fullpath(name)
        partial = shutil.copy(os.path.join(self.build_lib, self.get_ext_filename(name)), f"{target}.tmp")
        os.utime(partial, (self.started_s, self.started_s))
        os.replace(partial, target)


@contextmanager
def only_build() -> Iterator[None]:
    """Wait for any other build in this checkout, such as the one that `make run` starts in the background."""
    C_FILES.parent.mkdir(exist_ok=True)
    with (C_FILES.parent / "lock").open("w") as lock:
        if sys.platform != "win32":
            import fcntl

            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                print("odradek: waiting for another build in this checkout", flush=True)
                fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def listed_modules() -> list[str]:
    lines = (ROOT / SOURCE / "odradek" / "compiled_modules.txt").read_text(encoding="utf-8").splitlines()
    return [line.strip() for line in lines if line.strip() and not line.startswith("#")]


def hot_modules() -> list[str]:
    """The listed modules that have a source file."""
    return [name for name in listed_modules() if source_of(name).is_file()]


def source_of(module_name: str) -> Path:
    """The path is relative to the project root, where every build runs."""
    return SOURCE / Path(*module_name.split(".")).with_suffix(".py")


def written_in_c(standard: str) -> list[Extension]:
    """The hand-written modules. Each is one file that needs only Python's headers, and has an equivalent in Python."""
    sources = sorted(SOURCE.glob("odradek/*/_*.c"))
    return [
        Extension(".".join(source.relative_to(SOURCE).with_suffix("").parts), [str(source)], extra_compile_args=[standard])
        for source in sources
    ]


def c23_option() -> str:
    """Return the compiler's option for C23. This tries the compiler first, so that mypy does not run for nothing.

    Raises:
        NotCompiled: there is no compiler, it does not know C23, or it does not find Python's headers.
    """
    command = (os.environ.get("CC") or sysconfig.get_config_var("CC") or "cc").split()
    with tempfile.TemporaryDirectory() as directory:
        source = Path(directory) / "probe.c"
        source.write_text("#include <Python.h>\nint probe(void) { return 0; }\n", encoding="ascii")
        arguments = [f"-I{sysconfig.get_paths()['include']}", "-c", str(source), "-o", f"{source}.o"]
        for option in C23_OPTIONS:
            try:
                probe = subprocess.run([*command, option, *arguments], capture_output=True, text=True, check=False)
            except OSError as error:
                raise NotCompiled(f"there is no C compiler ({command[0]}: {error.strerror})") from error
            if probe.returncode == 0:
                return option
    complaint = (probe.stderr.strip() or f"exit code {probe.returncode}").splitlines()[0]
    raise NotCompiled(f"the C compiler does not work ({command[0]}: {complaint})")


def translated_to_c(names: list[str]) -> list[Extension]:
    """Type-check the modules and translate them to C. Returns the shared library, and then each module's entry point into it.

    Raises:
        NotCompiled: mypyc is missing, or rejects the sources.
    """
    try:
        from mypyc.build import include_dir, mypycify
    except ImportError as error:
        raise NotCompiled(f"mypyc is not installed ({error})") from error
    os.environ["MYPYPATH"] = str(SOURCE)
    # Ignore our mypy configuration: a stricter mypy release must not leave an install interpreted.
    # Ignore the installed libraries, so that a development environment and pip's isolated build generate the same code.
    options = ["--config-file=", "--no-site-packages", "--explicit-package-bases", "--follow-imports=silent", "--ignore-missing-imports"]
    print(f"odradek: translating {len(names)} modules to C; ODRADEK_PURE=1 installs without that", flush=True)
    # Nearly all of mypyc's objects live until the end, so collecting them would only add half to its time.
    gc.disable()
    try:
        extensions = mypycify(
            [*options, f"--cache-dir={os.devnull}", *(str(source_of(name)) for name in names)],
            group_name=GROUP_NAME,
            target_dir=str(C_FILES),
            multi_file=True,
            opt_level="2",
            debug_level="1" if os.environ.get("ODRADEK_LINE_TABLES") == "1" else "0",
        )
    except (Exception, SystemExit) as error:
        # mypyc exits on a type error, after printing it.
        raise NotCompiled(f"mypyc rejected the sources ({type(error).__name__}: {error})") from error
    finally:
        gc.freeze()
        gc.enable()
    # An isolated build has mypyc's headers in a new directory each time, which would defeat a compiler cache.
    headers = shutil.copytree(include_dir(), C_FILES / "runtime", dirs_exist_ok=True)
    for extension in extensions:
        extension.include_dirs = [path.replace(include_dir(), str(headers)) for path in extension.include_dirs]
    return extensions


def optimization_level(source: str) -> int:
    """mypyc names a module's C file after the module. Any other file is its runtime, which every module calls."""
    _, is_module, module = Path(source).stem.replace("___", ".").partition("odradek.")
    return 1 if is_module and not module.startswith(FULLY_OPTIMIZED) else 2


def gather_sources(all_sources: Sequence[str], level: int) -> list[str]:
    """Combine the C files of an optimization level into a few units of similar size, because each unit parses a megabyte of headers."""
    sources = [source for source in all_sources if optimization_level(source) == level]
    units: list[list[str]] = [[] for _ in range(C_UNITS_COUNT)]
    sizes = [0] * C_UNITS_COUNT
    for source in sorted(sources, key=lambda source: (-os.path.getsize(source), source)):
        smallest = sizes.index(min(sizes))
        units[smallest].append(source)
        sizes[smallest] += os.path.getsize(source)
    texts = ["".join(map(include_line, unit)) for unit in units if unit]
    return [write_unit(f"{GROUP_NAME}_level_{level}_{number}.c", text) for number, text in enumerate(texts)]


def gather_entry_points(extensions: Sequence[Extension]) -> dict[str, str]:
    """Combine the small modules that load the library into a few files. Returns, for each other module, the module whose file it shares.

    Building each would take a fifth of a second. An entry point is named after the last part of the module name, so `fetch.path` and
    `produce.path` cannot share a file.
    """
    files: list[dict[str, Extension]] = []
    for extension in extensions:
        last_name = extension.name.rpartition(".")[2]
        file = next((file for file in files if last_name not in file and len(file) < ENTRY_POINTS_PER_FILE), None)
        if file is None:
            file = {}
            files.append(file)
        file[last_name] = extension
    links = {}
    for number, file in enumerate(files):
        built, *others = file.values()
        links.update({extension.name: built.name for extension in others})
        # mypyc gives each module a second entry point, always with the same name.
        text = "".join(
            f"#define PyInit___init__ PyInit___init___{last_name}\n{include_line(extension.sources[0])}#undef PyInit___init__\n"
            for last_name, extension in file.items()
        )
        built.sources = [write_unit(f"{GROUP_NAME}_entry_points_{number}.c", text)]
    return links


def include_line(source: str) -> str:
    return f'#include "{os.path.relpath(source, C_FILES)}"\n'


def write_unit(name: str, text: str) -> str:
    """Write a C file and return its path."""
    unit = C_FILES / name
    unit.write_text(text, encoding="utf-8")
    return str(unit)


def libraries_in(target: Path) -> Iterator[Path]:
    """Every compiled file in `target`, for any Python version and also of modules that are no longer listed. The shared one comes first."""
    for pattern in (SHARED_LIBRARY, "odradek/**/*"):
        for suffix in ("so", "pyd"):
            yield from target.glob(f"{pattern}.*.{suffix}")


def remove_compiled(target: Path) -> None:
    """Remove the output of an earlier build, which would run instead of a newer source."""
    for library in list(libraries_in(target)):
        library.unlink()


def write_note(target: Path, outcome: str) -> None:
    """Print the outcome and store it for `odradek version`.

    Raises:
        SystemExit: compiling was required, but nothing was compiled.
    """
    is_compiled = outcome.startswith("compiled")
    if is_compiled:
        print(f"odradek: hot modules compiled: {len(hot_modules())}.")
    else:
        print(f"odradek: WARNING: the hot modules are {outcome}. Everything works, only slower.")
    if not is_compiled and os.environ.get("ODRADEK_REQUIRE_COMPILED") == "1":
        raise SystemExit("odradek: ODRADEK_REQUIRE_COMPILED=1 was set, so this is a failure")
    store_note(target, outcome)


def store_note(target: Path, outcome: str) -> None:
    note = target / "odradek" / "compilation.txt"
    note.parent.mkdir(parents=True, exist_ok=True)
    note.write_text(f"{outcome}\n", encoding="utf-8")


def build_requires() -> list[str]:
    """The build requirements for pip. When this script is run directly, its environment already has them."""
    is_asked_by_installer = "setuptools.build_meta" in sys.modules
    is_compiled_now = os.environ.get("ODRADEK_COMPILE") != "later" and os.environ.get("ODRADEK_PURE") != "1"
    project = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
    return project["optional-dependencies"]["build"] if is_asked_by_installer and is_compiled_now else []


setup(
    distclass=WithExtensions,
    cmdclass={"build_py": BuildSources, "build_ext": BuildCompiled, "sdist": SdistWithCommit},
    setup_requires=build_requires(),
)
