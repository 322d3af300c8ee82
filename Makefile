# Development tasks. Everything stays inside the checkout: the environment in .venv and a node's data in data.

SHELL := /bin/bash
VENV ?= .venv
DATA ?= $(CURDIR)/data
HOST ?= 127.0.0.1
PORT ?= 9092
# Workers get files in the order that tests/ordering.py sets. Tests of services wait most of the time, so there are more workers than cores.
PYTEST_ARGUMENTS ?= -n $(if $(TIER)$(CHANGED),6,3) --dist loadfile --no-loadscope-reorder

ifeq ($(MAKECMDGOALS),test)
MAKEFLAGS += --jobs=2
endif

BIN := $(VENV)/bin
# rocksdict has no build for Python 3.15, so the project is developed on the release before it.
PYTHON_VERSION := $(shell cat .python-version)
# The tests start thousands of processes, which need the bytecode cache.
unexport PYTHONDONTWRITEBYTECODE
HOT_LIST := src/odradek/compiled_modules.txt
HOT_SOURCES := $(wildcard $(addsuffix .py,$(addprefix src/,$(subst .,/,$(shell grep -v '^\#' $(HOT_LIST))))))
COMPILED_FROM := setup.py $(HOT_LIST) $(HOT_SOURCES) $(wildcard src/odradek/*/_*.c)
SHARED_LIBRARY := $(wildcard src/odradek__mypyc.*.so)
ifdef TIER
export ODRADEK_TIER := $(TIER)
endif
ifdef FOLDER
# Every folder below tests that has tests in it or below it.
FOLDERS := $(shell cd tests && find . -name 'test_*.py' | awk -F/ '{ folder = $$2; for (i = 3; i <= NF; i++) { print folder; folder = folder "/" $$i } }' | sort -u)
endif
GENERATORS := tools.generate_protocol tools.generate_compatibility tools.generate_settings tools.generate_connectors tools.generate_reference tools.generate_sql_functions tools.generate_data_types tools.generate_commands tools.generate_limits tools.generate_licenses
# The slowest comes first, so that `make -j2` runs the others alongside it.
CHECKS := check-types check-types-darwin check-layers check-generated check-format check-lint

.PHONY: help audit docs run test test-slow test-fresh known-folder check $(CHECKS) format compile wheel benchmark pure clean
.DEFAULT_GOAL := help

help:
	@echo 'make run              install into $(VENV) and start a node at $(HOST):$(PORT), with its data in ./data,'
	@echo '                      and the registry, Connect, SQL, REST and the console; UP_ARGUMENTS= passes options to odradek up'
	@echo 'make test             lint, import layers, the fast tests of every package and the README, interpreted (four minutes)'
	@echo '                      TIER=ci compiles, and runs all checks and the tests of CI'
	@echo '                      FOLDER=storage or FOLDER=coordinator/group does that for one folder of tests'
	@echo '                      CHANGED=main runs the tests of both tiers that the changes since that revision can affect'
	@echo 'make test-slow        every test that CI does not run; it continues where it has stopped, and MINUTES= limits one run'
	@echo 'make test-fresh       both tiers with a fresh seed (FOLDER=)'
	@echo 'make search           list the long searches; NAME= runs one, with SEED=, COUNT= and MINUTES='
	@echo 'make check            formatting, lint, types, import layers and generated files'
	@echo 'make docs             build the manual as a searchable site in build/site'
	@echo 'make format           format the sources'
	@echo 'make compile          compile the hot paths in place; make pure removes the compiled modules'
	@echo 'make release          build the sdist and the wheel in dist/, and run a node, SQL and Streams from the wheel'
	@echo 'make benchmark        rewrite the broker and client figures (40 minutes); ROWS=produce-16k,start only prints those rows'
	@echo 'make clean            remove build output; keeps data and $(VENV)'
	@echo 'CONTRIBUTING.md has the targets for dependencies and releases.'

# The start never waits for the compiler. Without the shared library, outdated compiled modules are ignored until they are rebuilt.
run: $(VENV)/.installed
	@echo 'Try this in a second terminal:'
	@echo '  . $(BIN)/activate'
	@echo '  echo "hello, world" | odradek produce greetings -b $(HOST):$(PORT)'
	@echo '  odradek consume greetings -e -b $(HOST):$(PORT)'
	@if [ -n '$(SHARED_LIBRARY)' ] && [ -e $(VENV)/.compiled ] && [ -z "$$(find $(COMPILED_FROM) -newer $(VENV)/.compiled)" ]; then \
	  $(BIN)/odradek version; \
	else \
	  rm -f $(SHARED_LIBRARY) $(VENV)/.compiled; \
	  $(BIN)/python tools/background_build.py $$$$ $(MAKE_COMMAND) VENV='$(VENV)' $(VENV)/.compiled & \
	fi; \
	exec $(BIN)/odradek up --all --host '$(HOST)' --port '$(PORT)' --data '$(DATA)' $(UP_ARGUMENTS)

ifdef CHANGED
ifneq ($(FOLDER)$(TIER),)
$(error CHANGED= selects the tests itself and runs all of them; omit FOLDER= and TIER=)
endif
# The selection is printed first, so that a wrong revision fails before the build.
test: $(VENV)/.development
	@$(BIN)/python -m tests.changed '$(CHANGED)' --list
	@$(MAKE) --no-print-directory --jobs=2 check
	@PYTHON='$(abspath $(BIN)/python)' bash tests/system/conformance/setup
	$(BIN)/python -m tests.changed '$(CHANGED)' --durations=30 --junitxml=build/junit.xml $(PYTEST_ARGUMENTS)
else ifeq ($(filter-out quick,$(TIER))$(FOLDER),)
# Interpreted, so that a missing, outdated or running build makes no difference.
test: $(VENV)/.test check-layers check-format check-lint
	ODRADEK_PURE=1 ODRADEK_TIER=quick $(BIN)/pytest $(PYTEST_ARGUMENTS)
else
.PHONY: test-setup test-kept test-selected
test: $(if $(FOLDER)$(filter slow,$(TIER)),,test-kept) test-selected

# A test that lacks its third-party client or server is skipped with the reason.
test-setup: known-folder $(VENV)/.compiled $(if $(TIER),check,$(filter-out check-types-darwin,$(CHECKS))) $(if $(FOLDER),,$(VENV)/.collected)
ifneq ($(if $(FOLDER),$(filter system%,$(FOLDER)),all),)
	@PYTHON='$(abspath $(BIN)/python)' bash tests/system/conformance/setup
endif

test-kept: test-setup
	$(BIN)/python -m tests.repeat kept

test-selected: test-setup
	$(BIN)/pytest --durations=30 --junitxml=build/junit.xml $(RESUME) $(PYTEST_ARGUMENTS) $(addprefix tests/,$(FOLDER))
endif

# tests/resuming.py records the files that have passed. A run that reaches MINUTES finishes its running tests, and fails.
test-slow:
	@$(MAKE) --no-print-directory test TIER=slow RESUME='--resume=build/passed $(if $(MINUTES),--session-timeout=$(shell echo $$(($(MINUTES) * 60))))'

test-fresh:
	@ODRADEK_SEED=fresh $(MAKE) --no-print-directory test TIER=all

.PHONY: search
search: | $(BIN)/python
	@MAKE='$(MAKE_COMMAND)' $(BIN)/python -m tests.searches $(if $(filter command,$(origin NAME)),$(NAME)) \
	  $(addprefix --seed=,$(SEED)) $(addprefix --count=,$(COUNT)) $(addprefix --minutes=,$(MINUTES))

# Each search is also a target. bash has its own SECONDS, so that variable gets another name.
SEARCHES := $(shell sed -n 's/^\[\([a-z0-9-]*\)\]$$/\1/p' $(wildcard tests/searches.toml) </dev/null)
.PHONY: $(SEARCHES)
$(SEARCHES): export PYTEST_ARGUMENTS := $(PYTEST_ARGUMENTS)
$(SEARCHES): $(VENV)/.development $(VENV)/.compiled
	@VENV='$(VENV)' DURATION_S='$(SECONDS)' $(BIN)/python -m tests.searches --recipe $@

# Runs before the slow checks.
known-folder:
ifneq ($(filter-out $(FOLDERS),$(FOLDER)),)
	@echo "error: there is no test folder '$(filter-out $(FOLDERS),$(FOLDER))'" >&2
	@echo '  help: FOLDER= takes one of $(FOLDERS)' >&2
	@exit 1
endif

check: $(CHECKS)

check-types $(GENERATORS): $(VENV)/.development
check-types-darwin check-layers check-format check-lint: $(VENV)/.test

# The generators import the code, which must not be replaced meanwhile.
$(GENERATORS): $(VENV)/.compiled

check-types:
	$(BIN)/mypy

# Finds the names that macOS lacks. It reads only the files that import a module whose stub depends on the system, in a tenth of the time.
SYSTEM_MODULES := ctypes|curses|errno|fcntl|mmap|os|posix|resource|select|selectors|signal|socket|ssl|stat|syslog|termios|time
# The skipped imports cause false errors of other kinds, so only missing names and a failure of mypy itself count.
check-types-darwin:
	@found=$$(MYPYPATH=src $(BIN)/mypy --platform darwin --cache-dir .mypy_cache/darwin --config-file= --explicit-package-bases \
	  --follow-imports=skip --no-site-packages --ignore-missing-imports \
	  $$(grep -rlE --include='*.py' '^ *(import|from) ($(SYSTEM_MODULES))\b|sys\.platform' src)); \
	grep -qE '[0-9]+ source files' <<<"$$found" || { echo "$$found"; exit 1; }; \
	if grep -E '\[(attr|name)-defined\]$$' <<<"$$found"; then echo 'error: macOS lacks these names; check sys.platform first'; exit 1; fi

check-layers:
	$(BIN)/lint-imports

check-generated: $(GENERATORS)

.PHONY: $(GENERATORS)
$(GENERATORS):
	$(BIN)/python -m $@ --check

check-format:
	$(BIN)/ruff format --check .

check-lint:
	$(BIN)/ruff check .

# This needs the network. `make test` checks tools/known_holes.txt offline.
audit: $(VENV)/.development
	$(BIN)/python -m tools.known_holes --ask

# Fails on a broken link.
docs: $(VENV)/.development
	rm -rf build/site
	$(BIN)/python -m tools.build_site

format: $(VENV)/.development
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

compile: $(VENV)/.development $(VENV)/.compiled

# BENCHMARK_ARGUMENTS passes further options.
benchmark: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m $(if $(ROWS),benchmarks.compare --rows '$(ROWS)',benchmarks.publish) --odradek $(BIN)/odradek $(BENCHMARK_ARGUMENTS)

# The wheel is specific to this system and Python version.
wheel: $(VENV)/.installed
	@$(BIN)/python setup.py -q bdist_wheel
	@ls dist/*.whl

.PHONY: release lock dependency-range
# With REUSE=1, the tests then run the wheel's compiled modules.
release: $(VENV)/.development
	$(BIN)/python -m tools.release $(if $(REUSE),--reuse && touch $(VENV)/.compiled)

# This does not depend on the install, which fails while the lock file conflicts with pyproject.toml.
lock: | $(BIN)/python
	@$(PIP_INSTALL) uv
	$(BIN)/uv pip compile --quiet pyproject.toml --all-extras --universal --python-version $(PYTHON_VERSION) --no-annotate \
	  --custom-compile-command 'make lock' --output-file constraints.txt $(if $(UPGRADE),--upgrade)

dependency-range: $(VENV)/.development
	@for resolution in lowest-direct highest; do \
	  $(if $(FOLDER),ODRADEK_TIER=$(or $(TIER),ci)) tools/dependency_range '$(abspath $(BIN)/uv)' $$resolution $(PYTEST_ARGUMENTS) $(addprefix tests/,$(FOLDER)) || failed=1; \
	done; exit $${failed:-0}

pure: $(VENV)/.development
	ODRADEK_PURE=1 $(BIN)/python setup.py -q build_ext --inplace
	@rm -f $(VENV)/.compiled

clean:
	rm -rf build dist src/*.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache $(VENV)/.compiled
	find src -name '*.so' -delete
	rm -f src/odradek/compilation.txt
	find src tests tools -name __pycache__ -type d -prune -exec rm -rf {} +

# Uses the first suitable Python. PYTHON=... takes precedence.
$(BIN)/python:
	@bash tools/environment create '$(VENV)' $(PYTHON) python$(PYTHON_VERSION) python3 python3.15

# An editable install. Compiling is a separate step, so that it shows progress and is not repeated when libraries are added.
# Builds are isolated, because a library without a wheel has its own build requirements. They get the setuptools of the lock file.
PIP_INSTALL := $(BIN)/python tools/install.py
INSTALL := ODRADEK_COMPILE=later $(PIP_INSTALL) --build-constraint constraints.txt --editable

# The metadata that an earlier build has left in src would hide that of this install.
# Without pytest-timeout, the README's pytest example would warn about the `timeout` in pyproject.toml.
$(VENV)/.installed: pyproject.toml constraints.txt src/odradek/__init__.py | $(BIN)/python
	@echo 'Installing into $(VENV).'
	@rm -rf src/*.egg-info
	@bash tools/environment install '$(VENV)' "$(PIP_INSTALL) pip setuptools pytest-timeout && $(INSTALL) '.[all,build]'"
	@touch $@

# Each install is ordered after the previous one, so that `make -j2` never runs two in one environment.
$(VENV)/.test: pyproject.toml constraints.txt | $(VENV)/.installed
	@$(INSTALL) '.[test]'
	@touch $@

$(VENV)/.development: pyproject.toml constraints.txt | $(VENV)/.test
	$(INSTALL) '.[dev]'
	@touch $@

# The stamp gets the library's time, which is the start of the build. If nothing was compiled there is none, so the next call tries again.
$(VENV)/.compiled: $(COMPILED_FROM) | $(VENV)/.installed
	@rm -f $@
	@$(BIN)/python setup.py -q build_ext --inplace
	@find src -maxdepth 1 -name 'odradek__mypyc.*.so' -exec touch -r {} $@ ';'

# Fills the bytecode caches once, which each of the test workers would otherwise do. The test run reports any errors.
$(VENV)/.collected: $(VENV)/.development
	@ODRADEK_PURE=1 $(BIN)/pytest --collect-only -qq >/dev/null || true
	@touch $@
