# What one does with a checkout. Everything stays below it: the environment in .venv, a node's data in data.

SHELL := /bin/bash
VENV ?= .venv
DATA ?= $(CURDIR)/data
HOST ?= 127.0.0.1
PORT ?= 9092
# Files go to the workers in the order that tests/conftest.py gives them. Half of the time of the tests that start processes is waiting, so
# there are more workers than the two processors on which this is measured.
PYTEST_ARGUMENTS ?= -n 3 --dist loadfile --no-loadscope-reorder --durations=30

BIN := $(VENV)/bin
# The tests start some thousand processes, each of which would compile all that it imports.
unexport PYTHONDONTWRITEBYTECODE
HOT_LIST := src/odradek/compiled_modules.txt
HOT_SOURCES := $(wildcard $(addsuffix .py,$(addprefix src/,$(subst .,/,$(shell grep -v '^\#' $(HOT_LIST))))))
ifdef SAMPLE
export ODRADEK_SAMPLE := $(SAMPLE)
endif
ifdef ROOM
# Every folder below tests that has tests in it or below it.
ROOMS := $(shell cd tests && find . -name 'test_*.py' | awk -F/ '{ room = $$2; for (i = 3; i <= NF; i++) { print room; room = room "/" $$i } }' | sort -u)
endif
GENERATORS := tools.generate_protocol tools.generate_compatibility tools.generate_settings tools.generate_connectors
# The longest first: `make -j2` does the others beside it.
CHECKS := check-types check-floors check-generated check-format check-lint

.PHONY: help audit run test known-room simulate seeds planted-bugs torture torture-cluster churn exactly-once generations faults check $(CHECKS) format compile wheel benchmark pure clean
.DEFAULT_GOAL := help

help:
	@echo 'make run      install into $(VENV) and start a node: data in ./data, clients at $(HOST):$(PORT)'
	@echo 'make test     all checks, then the tests, of the long searches a sample (SAMPLE=all has all of them, in an hour or two);'
	@echo '              ROOM=storage or ROOM=coordinator/group for one room'
	@echo 'make simulate  run SEEDS=200 of each scenario for SECONDS=20 in the simulator (FIRST= is the first seed); what fails is kept'
	@echo 'make seeds    run seeds of every scenario in turn for MINUTES=60, the raft core included, and add their numbers to COUNTS=$(VENV)/seeds.txt'
	@echo 'make planted-bugs  look for every mistake that the simulator is known to find (ten minutes; make test looks for some)'
	@echo 'make torture  kill a node under load ROUNDS=100 times (SEED= repeats the plan), and see what it has lost'
	@echo 'make torture-cluster  kill, stop and freeze the nodes of a cluster of three under load ROUNDS=20 times, or for SECONDS= (SEED= repeats the'
	@echo '              plan, CABLES=1 cuts them off too, DELAY=50 puts 50 ms between them)'
	@echo 'make churn    members of a group join, leave, die and fall silent for SECONDS=120 in each PROTOCOL= (SEED= repeats the plan, AGAINST=kafka compares)'
	@echo 'make exactly-once  copy 100,000 records in transactions while copiers and node are killed, ROUNDS=5 times (SEED= repeats the plan)'
	@echo 'make generations  the client and the command line with Apache Kafka 2.1, 2.8, 3.9 and 4.3, one after the other (ten minutes)'
	@echo 'make faults   fail every operation of the storage in turn, and crash between any two of them (a few minutes)'
	@echo 'make check    format, lint, types, floors, generated code (a minute)'
	@echo 'make audit    look for libraries in $(VENV) with known holes, by our list and by a vulnerability service'
	@echo 'make format   put the sources into form'
	@echo 'make compile  compile the hot modules in place; make pure removes what was compiled'
	@echo 'make wheel    build a wheel in dist/ that installs in seconds where there is no compiler'
	@echo 'make benchmark  Odradek beside Apache Kafka, in turns (two hours); ROWS=produce-16k,start for a part'
	@echo 'make clean    remove what was built; data and $(VENV) stay'

# The first node answers before anything is compiled. What was compiled once is kept up to date, because it wins over its source.
run: $(VENV)/.installed $(wildcard $(VENV)/.compiled)
	@[ -e $(VENV)/.compiled ] || echo 'The hot modules run interpreted; `make compile` makes the node two to three times as fast, in a minute or two.'
	@echo 'Clients connect to $(HOST):$(PORT). Lines to try in a second terminal:'
	@echo '  echo "hello, world" | kcat -b $(HOST):$(PORT) -t greetings -P'
	@echo '  kcat -b $(HOST):$(PORT) -t greetings -C -e'
	@echo '  kcat -b $(HOST):$(PORT) -L'
	@exec $(BIN)/odradek up --host '$(HOST)' --port '$(PORT)' --data '$(DATA)'

# Only tests of the whole system need third-party clients. One whose toolchain is missing is named by the setup, and its tests are skipped.
test: known-room check
ifeq ($(filter-out system%,$(ROOM)),)
	@PYTHON='$(abspath $(BIN)/python)' bash tests/system/conformance/setup
endif
	$(BIN)/pytest $(PYTEST_ARGUMENTS) $(addprefix tests/,$(ROOM))

# Before the checks, which take a minute.
known-room:
ifneq ($(filter-out $(ROOMS),$(ROOM)),)
	@echo "error: there are no tests of a room '$(filter-out $(ROOMS),$(ROOM))'" >&2
	@echo '  help: ROOM= takes one of $(ROOMS)' >&2
	@exit 1
endif

# A second or two a seed, some more for a cluster; SCENARIO= runs one alone, then SEEDS=0 goes on until Ctrl-C. A seed that fails is printed
# with the command that replays it, and kept for the tests. STORY= is an older name of SCENARIO=.
simulate: $(VENV)/.development $(VENV)/.compiled
	@for scenario in $(or $(SCENARIO),$(STORY),records coordinators cluster cluster-moments cluster-coordinators client); do \
	  PYTHONPATH=src:. $(BIN)/python -m tests.simulator.simulate --scenario $$scenario --seeds $(or $(SEEDS),200) --seconds $(or $(SECONDS),20) \
	    $(if $(FIRST),--first $(FIRST)) --keep tests/system/simulation/kept_seeds_of_$$scenario.txt || failed=1; \
	done; exit $${failed:-0}

seeds: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.simulator.volume --counts $(or $(COUNTS),$(VENV)/seeds.txt) --minutes $(or $(MINUTES),60)

planted-bugs: $(VENV)/.development $(VENV)/.compiled
	ODRADEK_PLANTED=all $(BIN)/pytest $(PYTEST_ARGUMENTS) -k bug tests/system/simulation/test_planted_bugs.py tests/raft

faults: $(VENV)/.development $(VENV)/.compiled
	ODRADEK_FAULTS=full $(BIN)/pytest tests/storage/faults

# Crashes of the process only; it takes about two seconds a round, and keeps the directory of a run that went wrong.
torture: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.integration.torture --rounds $(or $(ROUNDS),100) $(if $(SEED),--seed $(SEED))

# About ten seconds a round.
torture-cluster: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.integration.cluster_torture --rounds $(or $(ROUNDS),$(if $(SECONDS),1,20)) \
	  $(if $(SECONDS),--seconds $(SECONDS)) $(if $(SEED),--seed $(SEED)) $(if $(CABLES),--cables) $(if $(DELAY),--delay $(DELAY))

# Fifty members in five processes, one protocol after the other; without PROTOCOL= it takes twice the time. AGAINST=kafka to compare with.
churn: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.integration.churn --seconds $(or $(SECONDS),120) \
	  $(if $(SEED),--seed $(SEED)) $(if $(PROTOCOL),--protocol $(PROTOCOL)) $(if $(AGAINST),--against $(AGAINST))

# By copiers of librdkafka and, where Java is, by Apache Kafka's own: about three minutes a round.
exactly-once: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.integration.exactly_once --rounds $(or $(ROUNDS),5) $(if $(SEED),--seed $(SEED))

# Maven brings their jars, once; a release takes a minute or two. RELEASE=2.8.2 tries one, and leaves the table in docs/client.md as it is.
generations: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.generations.run $(if $(RELEASE),--release $(RELEASE))

check: $(CHECKS)

$(CHECKS): $(VENV)/.development $(VENV)/.compiled

check-types:
	$(BIN)/mypy

check-floors:
	$(BIN)/lint-imports

check-generated:
	@for generator in $(GENERATORS); do echo "$$generator --check"; $(BIN)/python -m "$$generator" --check || exit 1; done

check-format:
	$(BIN)/ruff format --check .

check-lint:
	$(BIN)/ruff check .

# Not every machine reaches the service: what tools/known_holes.txt knows holds everywhere, in `make test` too.
audit: $(VENV)/.development
	$(BIN)/python -m tools.known_holes --ask

format: $(VENV)/.development
	$(BIN)/ruff format .
	$(BIN)/ruff check --fix .

compile: $(VENV)/.development $(VENV)/.compiled

# Odradek is installed into an environment of its own for this; what is in $(VENV) only drives it. BENCHMARK_ARGUMENTS reaches the command.
benchmark: $(VENV)/.development
	$(BIN)/python -m benchmarks.compare $(if $(ROWS),--rows '$(ROWS)') $(BENCHMARK_ARGUMENTS)

# Installs elsewhere in seconds, without a compiler: on the same system and version of Python.
wheel: $(VENV)/.compiler
	@$(BIN)/python setup.py -q bdist_wheel
	@ls dist/*.whl

pure: $(VENV)/.development
	ODRADEK_PURE=1 $(BIN)/python setup.py -q build_ext --inplace
	@rm -f $(VENV)/.compiled

clean:
	rm -rf build dist src/*.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis .import_linter_cache $(VENV)/.compiled
	find src -name '*.so' -delete
	rm -f src/odradek/compilation.txt
	find src tests tools -name __pycache__ -type d -prune -exec rm -rf {} +

# The first of these that is new enough and can make environments. PYTHON=... on the command line comes before them.
$(BIN)/python:
	@for candidate in $(PYTHON) python3 python3.13 python3.12 python3.11; do \
	  if "$$candidate" -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then \
	    echo "$$candidate -m venv $(VENV)"; exec "$$candidate" -m venv '$(VENV)'; \
	  fi; \
	done; \
	echo 'error: no Python 3.11 or newer that can make a virtual environment was found' >&2; \
	echo '  help: install python3.11 or newer with its venv module (Debian: python3-venv), or say make PYTHON=/path/to/python' >&2; \
	exit 1

# Editable, so that what runs is the checkout. Compiling is a step of its own, which is seen, and is not done again by whoever needs more libraries.
INSTALL := ODRADEK_COMPILE=later $(BIN)/python -m pip install --quiet --disable-pip-version-check --editable

$(VENV)/.installed: pyproject.toml | $(BIN)/python
	@echo 'Libraries go into $(VENV), once.'
	@$(INSTALL) .
	@touch $@

$(VENV)/.compiler: pyproject.toml | $(BIN)/python
	@$(INSTALL) '.[build]'
	@touch $@ $(VENV)/.installed

# Behind the compiler, so that `make -j2` never has two installs at work in one environment.
# Most of what these libraries bring is never imported, so Python compiles it where it is. `make -j2 compile` does this beside the C compiler.
$(VENV)/.development: pyproject.toml | $(VENV)/.compiler
	$(INSTALL) '.[dev]' --no-compile
	@touch $@

$(VENV)/.compiled: setup.py $(HOT_LIST) $(HOT_SOURCES) | $(VENV)/.compiler
	@$(BIN)/python setup.py -q build_ext --inplace
	@touch $@
