# Development tasks. Everything stays inside the checkout: the environment in .venv and a node's data in data.

SHELL := /bin/bash
VENV ?= .venv
DATA ?= $(CURDIR)/data
HOST ?= 127.0.0.1
PORT ?= 9092
# Workers get files in the order that tests/ordering.py sets. Tests of services wait most of the time, so there are more workers than cores.
PYTEST_ARGUMENTS ?= -n $(if $(SAMPLE),6,3) --dist loadfile --no-loadscope-reorder

ifeq ($(MAKECMDGOALS),test)
MAKEFLAGS += --jobs=2
endif

BIN := $(VENV)/bin
# The tests start thousands of processes, which need the bytecode cache.
unexport PYTHONDONTWRITEBYTECODE
HOT_LIST := src/odradek/compiled_modules.txt
HOT_SOURCES := $(wildcard $(addsuffix .py,$(addprefix src/,$(subst .,/,$(shell grep -v '^\#' $(HOT_LIST))))))
COMPILED_FROM := setup.py $(HOT_LIST) $(HOT_SOURCES) $(wildcard src/odradek/*/_*.c)
SHARED_LIBRARY := $(wildcard src/odradek__mypyc.*.so)
ifdef SAMPLE
export ODRADEK_SAMPLE := $(SAMPLE)
endif
# ROOM and CABLES are the former names.
FOLDER := $(ROOM)
SPLIT_NETWORK ?= $(CABLES)
ifdef FOLDER
# Every folder below tests that has tests in it or below it.
FOLDERS := $(shell cd tests && find . -name 'test_*.py' | awk -F/ '{ folder = $$2; for (i = 3; i <= NF; i++) { print folder; folder = folder "/" $$i } }' | sort -u)
endif
GENERATORS := tools.generate_protocol tools.generate_compatibility tools.generate_settings tools.generate_connectors tools.generate_reference tools.generate_sql_functions tools.generate_data_types tools.generate_commands tools.generate_messages
# The slowest comes first, so that `make -j2` runs the others alongside it.
CHECKS := check-types check-types-darwin check-layers check-generated check-format check-lint

.PHONY: help audit docs run test test-fresh test-kills known-folder simulate seeds type-matrix plain-loop soak planted-bugs torture torture-cluster churn exactly-once generations migration elasticity large-cluster integrations differential faults check $(CHECKS) format compile wheel benchmark pure clean
.DEFAULT_GOAL := help

help:
	@echo 'make run              install into $(VENV) and start a node at $(HOST):$(PORT), with its data in ./data,'
	@echo '                      and the registry, Connect, SQL, REST and the console; UP_ARGUMENTS= passes options to odradek up'
	@echo 'make test             lint, import layers, the fast tests of every package and the README, interpreted (three minutes)'
	@echo '                      SAMPLE=fixed compiles and runs all checks and the tests of CI, and SAMPLE=all every test'
	@echo '                      FOLDER=storage or FOLDER=coordinator/group does that for one folder of tests'
	@echo 'make test-fresh       as CI, but with a fresh seed and another sample of the long searches (FOLDER=)'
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

ifeq ($(filter-out quick,$(SAMPLE))$(FOLDER),)
# Interpreted, so that a missing, outdated or running build makes no difference.
test: $(VENV)/.test check-layers check-format check-lint
	ODRADEK_PURE=1 ODRADEK_SAMPLE=quick $(BIN)/pytest $(PYTEST_ARGUMENTS)
else
.PHONY: test-setup test-kept test-selected
test: $(if $(FOLDER),,test-kept) test-selected

# A test that lacks its third-party client or server is skipped with the reason.
test-setup: known-folder $(VENV)/.compiled $(if $(SAMPLE),check,$(filter-out check-types-darwin,$(CHECKS))) $(if $(FOLDER),,$(VENV)/.collected)
ifneq ($(if $(FOLDER),$(filter system%,$(FOLDER)),all),)
	@PYTHON='$(abspath $(BIN)/python)' bash tests/system/conformance/setup
endif

test-kept: test-setup
	$(BIN)/python -m tests.repeat kept

test-selected: test-setup
	$(BIN)/pytest --durations=30 --junitxml=build/junit.xml $(PYTEST_ARGUMENTS) $(addprefix tests/,$(FOLDER))
endif

test-fresh:
	@$(MAKE) --no-print-directory test SAMPLE=fresh

.PHONY: search
search: | $(BIN)/python
	@MAKE='$(MAKE_COMMAND)' $(BIN)/python -m tests.searches $(if $(filter command,$(origin NAME)),$(NAME)) \
	  $(addprefix --seed=,$(SEED)) $(addprefix --count=,$(COUNT)) $(addprefix --minutes=,$(MINUTES))

test-kills: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.repeat kills $(or $(ROUNDS),30) -k '$(ONLY)'

# Runs before the slow checks.
known-folder:
ifneq ($(filter-out $(FOLDERS),$(FOLDER)),)
	@echo "error: there is no test folder '$(filter-out $(FOLDERS),$(FOLDER))'" >&2
	@echo '  help: FOLDER= takes one of $(FOLDERS)' >&2
	@exit 1
endif

# A seed takes a few seconds. SCENARIO= (formerly STORY=) selects one scenario, and SEEDS=0 then runs until Ctrl-C. A failing seed is
# printed with the command that replays it, and is added to the tests.
simulate: $(VENV)/.development $(VENV)/.compiled
	@for scenario in $(or $(SCENARIO),$(STORY),records coordinators cluster cluster-moments cluster-coordinators disks durability lasting-faults client application handlers share streams-group); do \
	  PYTHONPATH=src:. $(BIN)/python -m tests.simulator.simulate --scenario $$scenario --seeds $(or $(SEEDS),200) --seconds $(or $(SECONDS),20) \
	    $(if $(FIRST),--first $(FIRST)) --keep tests/system/simulation/kept_seeds_of_$$scenario.txt || failed=1; \
	done; exit $${failed:-0}

type-matrix: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.values.matrix --seeds $(or $(RANGE),0:2000)

seeds: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.simulator.volume --counts $(or $(COUNTS),$(VENV)/seeds.txt) --minutes $(or $(MINUTES),60)

plain-loop: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.streams.plain_loop --seeds $(or $(SEEDS),0:1000)

.PHONY: sql-views sql-tables sql-release sql-standard
sql-views: $(VENV)/.development $(VENV)/.compiled
	set -e; for options in '--mode shuffled --seeds 200' '--cases tpch' '--cases large' '--mode replaced --seeds 4' '--mode processes --seeds 3' '--mode shared --seeds 20' '--seeds 210'; do \
		$(BIN)/python -m tests.sql.views.comparison $$options $(if $(SEED),--first $(SEED)); done
	$(BIN)/python -m tests.sql.views.comparison.index_reads $(if $(SEED),--first $(SEED))

.PHONY: released-views
released-views: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.sql.views.released_views $(CHECKOUT) $(if $(SEED),--first $(SEED))

.PHONY: sql-transactions
sql-transactions: $(VENV)/.development $(VENV)/.compiled
	HISTORIES=100 $(BIN)/pytest tests/sql/views/transactions/test_sequencing.py
	$(BIN)/python -m tests.sql.views.transactions.comparison $(if $(SEED),--seed $(SEED))

sql-tables: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.sql.planner.batch_comparison 1000 $(SEED)

sql-standard: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.sql.standard.comparison $(if $(SEED),--seed $(SEED))

.PHONY: sql-regress sql-cache sql-reads
sql-regress: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.sql.standard.regression $(DIRECTORY)

sql-cache: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.sql.adhoc.cache_comparison $(or $(COUNT),30) $(SEED)

sql-reads: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.sql.reads.route_comparison 2000 $(SEED)
	$(BIN)/python -m tests.sql.copies.read_comparison $(or $(COUNT),20) $(SEED)
	$(BIN)/python -m tests.sql.copies.captured_comparison $(or $(COUNT),20) $(SEED)

sql-release: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.sql.adhoc.release_comparison $(or $(RELEASE_PYTHON),$(error set RELEASE_PYTHON)) 800 $(SEED)

soak: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.soak.soak --minutes $(or $(MINUTES),60) $(if $(SEED),--seed $(SEED))

planted-bugs: $(VENV)/.development $(VENV)/.compiled
	ODRADEK_PLANTED=all $(BIN)/pytest $(PYTEST_ARGUMENTS) -k bug tests/system/simulation/test_planted_bugs.py tests/raft

faults: $(VENV)/.development $(VENV)/.compiled
	ODRADEK_FAULTS=full $(BIN)/pytest tests/storage/faults

# Process crashes only. A round takes about two seconds. The directory of a failed run is kept.
torture: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.integration.torture --rounds $(or $(ROUNDS),100) $(if $(SEED),--seed $(SEED))

# About ten seconds a round.
torture-cluster: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.integration.cluster_torture --rounds $(or $(ROUNDS),$(if $(SECONDS),1,20)) \
	  $(if $(SECONDS),--seconds $(SECONDS)) $(if $(SEED),--seed $(SEED)) $(if $(SPLIT_NETWORK),--cables) $(if $(DELAY),--delay $(DELAY))

.PHONY: hosts
# Needs root, iproute2 and nftables. It changes only namespaces that it creates.
hosts: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.system.hosts $(FAULTS) $(if $(SEED),--seed $(SEED)) $(if $(AGAINST),--against $(AGAINST))

.PHONY: torture-tls fuzz-c
torture-tls: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.system.integration.tls_torture $(or $(ROUNDS),20) $(SEED)

fuzz-c: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.system.fuzz.c_modules $(or $(CASES),500000) $(SEED)

# Fifty members in five processes. Without PROTOCOL=, both protocols run in turn.
churn: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.integration.churn --seconds $(or $(SECONDS),120) \
	  $(if $(SEED),--seed $(SEED)) $(if $(PROTOCOL),--protocol $(PROTOCOL)) $(if $(AGAINST),--against $(AGAINST))

.PHONY: subscriptions
subscriptions: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.sql.subscriptions.histories --count $(or $(COUNT),30) $(if $(SEED),--first $(SEED))

.PHONY: handlers
handlers: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.system.integration.handler_histories --count $(or $(COUNT),200) $(if $(SEED),--first $(SEED)) $(if $(AGAINST),--against $(AGAINST))

# Uses librdkafka and, if Java is installed, Apache Kafka's client. A round takes about three minutes.
exactly-once: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.integration.exactly_once --rounds $(or $(ROUNDS),5) $(if $(SEED),--seed $(SEED))

# Maven downloads the jars once. RELEASE=2.8.2 tests one release, and does not update the table in docs/reference/client.md.
generations: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.generations.run $(if $(RELEASE),--release $(RELEASE))

migration: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.system.migration.run $(if $(RELEASE),--release $(RELEASE))

elasticity: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.simulator.elasticity.sweep

large-cluster: $(VENV)/.development $(VENV)/.compiled
	PYTHONPATH=src:. $(BIN)/python -m tests.simulator.large_cluster --brokers 100 --batch 17

integrations: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python examples/run.py $(RECIPE)

differential: $(VENV)/.development $(VENV)/.compiled
	set -e; for program in records takeover; do for database in postgres mysql; do $(BIN)/python -m tests.connect.differential.$$program $$database; done; done
	$(BIN)/python -m tests.connect.differential.transformations
	$(BIN)/python -m tests.connect.differential.histories
	$(BIN)/python -m tests.connect.differential.migrations
	$(BIN)/pytest tests/connect/differential/mysql_features.py

# micromamba installs the programs that are not on the PATH. Kubernetes 1.31 ignores minReadySeconds, so it tests the pause between nodes.
.PHONY: chart
chart: $(VENV)/.development $(VENV)/.compiled
	set -e; for pair in helm:kubernetes-helm etcd:etcd kube-apiserver:kubernetes-server=1.31; do \
	  prefix=$$HOME/.cache/odradek/$${pair%:*}; PATH=$$PATH:$$prefix/bin; \
	  command -v $${pair%:*} || micromamba create --yes --prefix "$$prefix" --channel conda-forge $${pair#*:}; \
	done; $(BIN)/pytest tests/system/deployment/chart_admission.py tests/system/deployment/chart_rollout.py tests/system/deployment/chart_platform.py

.PHONY: apply-pairs
apply-pairs: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.cli.apply.pairs $(if $(SEED),--seed $(SEED)) $(if $(COUNT),--count $(COUNT)) $(if $(BROKER),--broker $(BROKER))

.PHONY: copies
copies: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.connect.copies.comparison $(if $(FIRST),--first $(FIRST)) $(if $(SEED),--seed $(SEED)) $(if $(COUNT),--count $(COUNT))
	$(if $(SEED),,$(BIN)/python -m tests.connect.copies.statement.comparison $(if $(FIRST),--first $(FIRST)) $(if $(COUNT),--count $(COUNT)))

.PHONY: source-copies
source-copies: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.connect.copies.statement.comparison $(if $(FIRST),--first $(FIRST)) $(if $(SEED),--seed $(SEED)) $(if $(COUNT),--count $(COUNT))

.PHONY: superset
# Superset 6.1.0 omits two of its dependencies, and fails with a later Flask-Caching.
superset: $(VENV)/.development $(VENV)/.compiled
	@$(PIP_INSTALL) uv
	$(BIN)/uv venv --quiet --allow-existing --python $(BIN)/python build/superset
	$(BIN)/uv pip install --quiet --python build/superset/bin/python apache-superset==6.1.0 psycopg2-binary rich cachetools 'flask-caching<2.4'
	SUPERSET_PYTHON=build/superset/bin/python $(BIN)/pytest tests/sql/tools/superset/check_superset.py

.PHONY: column-types
column-types: $(VENV)/.development $(VENV)/.compiled
	$(BIN)/python -m tests.connect.column_types.comparison $(if $(SEED),--seed $(SEED))
	$(BIN)/python -m tests.sql.source_types.comparison $(if $(SEED),--seed $(SEED))

.PHONY: generated-requests
generated-requests: $(VENV)/.development $(VENV)/.compiled
	set -e; for brokers in 1 3; do for authorizer in '' --no-authorizer; do \
	  $(BIN)/python -m tests.system.generated_requests --seeds $(or $(SEEDS),0:4) --brokers $$brokers $$authorizer --shrink; \
	done; done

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
	$(BIN)/uv pip compile --quiet pyproject.toml --all-extras --universal --python-version 3.11 --no-annotate \
	  --custom-compile-command 'make lock' --output-file constraints.txt $(if $(UPGRADE),--upgrade)

dependency-range: $(VENV)/.development
	@for resolution in lowest-direct highest; do \
	  $(if $(FOLDER),ODRADEK_SAMPLE=$(or $(SAMPLE),fixed)) tools/dependency_range '$(abspath $(BIN)/uv)' $$resolution $(PYTEST_ARGUMENTS) $(addprefix tests/,$(FOLDER)) || failed=1; \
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
	@bash tools/environment create '$(VENV)' $(PYTHON) python3 python3.14 python3.13 python3.12 python3.11 python3.15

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
