# `make lab` and `make test` are the two commands; each installs what it needs.
SHELL := /bin/bash
export PYTHON ?= python3.15
VENV := .venv
BIN := $(VENV)/bin
STAMP := $(VENV)/.installed
PIP = $(WITH_PROGRESS) $(BIN)/pip install --quiet --disable-pip-version-check
# Runs a command, with a progress line on a terminal while it is silent.
WITH_PROGRESS := $(PYTHON) -m lab.progress
export STRONGBOX_LAB ?= lab
# The argument of lab.fetch, which the environment must not set.
FOR :=
# A plain `su` leaves these out, and dpkg, cryptsetup and the lab need them.
export PATH := $(PATH):/usr/sbin:/sbin
# Maven runs for seconds, and needs a third less CPU time with only the C1 compiler.
export MAVEN_OPTS ?= -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
# Without cached bytecode, every process would compile all its imports.
unexport PYTHONDONTWRITEBYTECODE

.PHONY: help tools python packages fetched for-lab prerequisites lab lab-down check docs libraries \
  test-libraries test test-hosts test-changed test-file test-long bench lock vagrant vagrant-box \
  vagrant-down vagrant-prerequisites picture for-main-suite for-tests test-scenarios \
  check-packages check-unit check-fake

# A test target that ignored an option would run more than was asked for.
OPTIONS.test-scenarios := SCENARIO KEEP FROM RESUME MINUTES
OPTIONS.test-changed := BASE RESUME MINUTES LIST
OPTIONS.test-long := PART RESUME MINUTES LIST
OPTIONS.test-file := FILE
TEST_GOALS := $(patsubst test-long-%,test-long,$(filter check check-% test test-%,$(MAKECMDGOALS)))
TAKEN := $(foreach it,$(TEST_GOALS),$(OPTIONS.$(it)))
GIVEN := $(foreach it,BASE FILE FROM KEEP LIST MINUTES PART RESUME SCENARIO,\
  $(if $(findstring command line,$(origin $(it))),$(if $(filter-out 0,$($(it))),$(it))))
ifneq ($(and $(TEST_GOALS),$(filter-out $(TAKEN),$(GIVEN))),)
$(error make $(TEST_GOALS) does not take $(filter-out $(TAKEN),$(GIVEN)): leave it out, or see make help)
endif

help:
	@echo 'make tools     strongbox and pyinfra in .venv, for hosts of your own'
	@echo 'make lab       a cluster on six local hosts with ZooKeeper, TLS and LUKS: docs/lab.md'
	@echo '               HOSTS=1 or HOSTS=3: that many hosts with KRaft; 1 is the quickest trial'
	@echo 'make lab-down  removes the hosts, their network and their files'
	@echo 'make test      lint, types, unit tests, the libraries, and a scenario on one local host'
	@echo 'make test-scenarios  every deploy on local hosts, the fake-host tests, and short tests on brokers and disks'
	@echo '               SCENARIO=NAME runs one, KEEP=1 keeps its lab, FROM=STEP continues on that'
	@echo 'make test-hosts  only the short tests on brokers and disks'
	@echo 'make test-changed  the long tests that your change affects: [BASE=COMMIT] [MINUTES=N] [LIST=1]'
	@echo 'make test-file FILE=tests/lab/test_kraft.py  one test file with its long tests'
	@echo 'make test-long all tests, for hours; resumes on the same commit'
	@echo '               [RESUME=0] [PART=TEXT] [MINUTES=N] [LIST=1]'
	@echo 'make bench     compares a run that changes nothing with an Ansible playbook'
	@echo 'make vagrant   a cluster on virtual machines with LUKS, through a reboot: docs/lab.md'
	@echo 'make check     lint, types, unit and fake-host tests; needs no root'
	@echo '               its parts are make check-unit and make check-fake'
	@echo 'make picture   renews docs/report.png from the newest report of the lab'
	@echo 'make docs      builds the manual as a site in site/'
	@echo 'make libraries builds what applications encrypt messages with: a wheel and jars'
	@echo 'make test-libraries runs their tests'
	@echo 'make lock      pins what pyproject.toml asks for, with hashes; UPGRADE=1 takes newer versions'

UV = $(WITH_PROGRESS) $(BIN)/uv pip install --quiet --system-certs --compile-bytecode --python $(VENV)
# `strongbox messages keys` reads topics with the library.
OURS := -e . -e ./libraries/python
define install_uv
sed -n '/^uv==/,/[^\]$$/p' requirements.lock | $(PIP) --require-hashes -r /dev/stdin
endef

IS_SUPPORTED := import sys; sys.exit(sys.version_info < (3, 15))

python:
	@$(PYTHON) -c 'import ensurepip; $(IS_SUPPORTED)' 2>/dev/null || \
	  { echo 'Python 3.15 with venv is needed: put python3.15 in PATH, or give PYTHON=PROGRAM' >&2; exit 1; }

# uv takes seconds where pip takes a minute. pip is the fallback, as for a proxy that only pip knows.
$(STAMP): requirements.lock pyproject.toml libraries/python/pyproject.toml | python
	@echo '--> installing Python packages into $(VENV)'
	@test -x $(BIN)/python && $(BIN)/python -c '$(IS_SUPPORTED)' || \
	  $(WITH_PROGRESS) $(PYTHON) -m venv --clear $(VENV)
	@$(install_uv)
	@index=$$($(BIN)/pip config list | sed -n "s/^[^=]*[.]index-url='\(.*\)'$$/\1/p" | head -n 1); \
	  export UV_DEFAULT_INDEX="$$index"; \
	  { $(UV) --require-hashes -r requirements.lock && $(UV) --no-deps $(OURS); } || \
	  { echo '--> the same with pip, which takes a minute'; \
	    $(PIP) --require-hashes -r requirements.lock && $(PIP) --no-deps $(OURS); }
	@$(WITH_PROGRESS) $(BIN)/python -m compileall -q -x /workflows/new/ strongbox  # pyinfra writes no bytecode
	@touch $@

tools: $(STAMP)

packages: python
	@$(WITH_PROGRESS) $(PYTHON) lab/prerequisites.py

fetched: python
	@$(WITH_PROGRESS) $(PYTHON) -m lab.fetch $(FOR)

# In parallel: one mostly waits for the network, the other needs CPU time.
for-lab:
	@$(WITH_PROGRESS) $(MAKE) --no-print-directory -j2 $(STAMP) fetched

prerequisites for-tests:
	@$(MAKE) --no-print-directory for-lab FOR=tests

# Without the packages that only the other suites need.
for-main-suite:
	@$(MAKE) --no-print-directory for-lab FOR=main-suite

# These labs run Kafka 4, so only that release is fetched.
lab: export STRONGBOX_LAB_KAFKA_4 := $(filter 1 3,$(HOSTS))
lab: python
	@$(PYTHON) -m lab.preflight lab $(if $(HOSTS),'$(HOSTS)')
	@$(MAKE) --no-print-directory for-lab
	@$(BIN)/python -m lab run $(if $(HOSTS),--hosts='$(HOSTS)')

lab-down: $(STAMP)
	@$(BIN)/python -m lab down

picture: $(STAMP)
	@$(BIN)/python -m lab.picture

# Without its cache, so that no warning is skipped.
docs: $(STAMP)
	@echo '--> the manual, in site/'; $(BIN)/zensical build --strict --clean

# One worker runs a whole file, so that its fixtures are created once. Workers do not name the test
# that they run, so one that hangs prints its stack.
ON_ALL_CORES := $(BIN)/pytest -q -n auto --dist loadfile --no-loadscope-reorder \
  -o faulthandler_timeout=900

check: check-unit check-fake

check-packages: python
	@$(WITH_PROGRESS) $(PYTHON) lab/prerequisites.py check

# tests/unit/docs builds the manual as `make docs` does.
check-unit: $(STAMP) check-packages
	@echo '--> ruff'; $(BIN)/ruff check . && $(BIN)/ruff format --check .
	@echo '--> unit tests; mypy and lint-imports print only errors'
	@output=$$(mktemp); { $(BIN)/mypy && $(BIN)/lint-imports --no-logo --no-cache; } >$$output 2>&1 & \
	types=$$!; \
	$(ON_ALL_CORES) tests/unit; status=$$?; \
	wait $$types || { status=1; cat $$output; }; rm $$output; exit $$status

check-fake: $(STAMP) check-packages
	@echo '--> pyinfra on recorded hosts'; $(ON_ALL_CORES) tests/fake

# A former build would leave its modules in the wheel.
libraries: $(STAMP)
	@rm -rf libraries/python/build dist/kafka_strongbox_messages-*.whl
	@$(BIN)/pip wheel -q --disable-pip-version-check --no-deps -w dist ./libraries/python
	@version=$$($(BIN)/python -c 'from strongbox import version; print(version.building())') && \
	  mvn -B -q -f libraries/java install -DskipTests -Drevision="$${version/+/-}"
	@ls -d dist/kafka_strongbox_messages-*.whl libraries/java/*/target/jars

test-libraries: for-main-suite
	@echo '--> message encryption, in Python and in Java'
	@cd libraries/python && ../../$(BIN)/mypy && ../../$(BIN)/pytest -q
	@mvn -B -q -f libraries/java verify -Dpython=$(CURDIR)/$(BIN)/python

# Runs pytest on $(1) with $(2) workers, at a higher priority, as these tests take longest. Tests
# that share a lab run in sequence. The labs are removed whatever the outcome.
define on_labs
@export STRONGBOX_LAB=test; \
  nice -n -5 $(BIN)/pytest -v -n $(2) --no-loadscope-reorder --durations=15 $(1); status=$$?; \
  shopt -s nullglob; for left in .lab/test[b-z] .lab/test[0-9][b-z]; do \
    output=$$($(BIN)/python -m lab --name $${left#*/} down 2>&1) || { status=1; echo "$$output"; }; \
  done; exit $$status
endef

test: python
	@$(PYTHON) -m lab.preflight test
	@$(MAKE) --no-print-directory --silent for-main-suite
	@$(BIN)/python -m tests.runner.suite test

# .ci/run sets RESUME. After MINUTES, the run is stopped and fails.
# With FROM, the lab has its memory already.
test-scenarios: $(STAMP)
	@$(if $(FROM),,$(PYTHON) -m lab.preflight $(if $(SCENARIO),test,test-scenarios))
	@$(if $(MINUTES),timeout --foreground '$(MINUTES)m') $(BIN)/python -m tests.runner.suite scenarios \
	  --scenario='$(SCENARIO)' --keep='$(KEEP)' --from='$(FROM)' --resume='$(RESUME)'

# Three at a time: with more, each lab is up for longer, and idle servers use CPU time too.
test-hosts: for-tests
	@echo '--> the short tests on brokers and disks'
	$(call on_labs,tests/lab tests/machine,3)

LONG = $(BIN)/python -m tests.runner.long --minutes='$(MINUTES)' --list='$(LIST)'

# tests/runner/long.toml maps changed files to long tests.
test-changed: $(STAMP)
	@$(LONG) --changed --base='$(BASE)' --resume='$(RESUME)'

# SEED makes property tests repeatable. JOBS is the number of pytest workers, JUNIT a report's path.
NEEDS_LIBRARIES := $(findstring test_database,$(FILE))$(findstring test_messages_clients,$(FILE))
test-file: export STRONGBOX_THOROUGH := 1
test-file: export PYTEST_ADDOPTS := -ra $(PYTEST_ADDOPTS)
test-file: prerequisites $(if $(NEEDS_LIBRARIES),libraries)
	$(if $(FILE),,$(error name a test file: make test-file FILE=tests/lab/test_kraft.py))
	$(call on_labs,$(if $(SEED),--hypothesis-seed=$(SEED)) $(JUNIT:%=--junitxml=%) $(FILE),$(or $(JOBS),0))

test-long: $(STAMP)
	@$(LONG) --part='$(PART)' --resume='$(or $(RESUME),1)'

test-long-%:
	@$(MAKE) --no-print-directory test-long PART='$*'

bench: prerequisites
	@$(BIN)/python -m bench.converge

# Existing pins are kept unless UPGRADE is set. The lock is for Python 3.15 on Linux.
lock:
	@test -x $(BIN)/uv || { $(PYTHON) -m venv $(VENV) && $(install_uv); }
	@$(BIN)/uv pip compile --quiet pyproject.toml --all-extras --generate-hashes --no-header \
	  --no-annotate --python-version 3.15 $(if $(UPGRADE),--upgrade) -o requirements.lock
	@echo setuptools | $(BIN)/uv pip compile --quiet pyproject.toml - -c requirements.lock --universal \
	  --extra pkcs11 --generate-hashes --no-header --no-annotate --python-version 3.15 \
	  -o strongbox/workflows/new/templates/requirements.lock

vagrant-prerequisites: $(STAMP)
	@$(WITH_PROGRESS) $(PYTHON) lab/prerequisites.py vagrant

vagrant-box: vagrant-prerequisites
	@$(BIN)/python -m lab.vagrant box

# Removes the machines at the end and after a failure.
vagrant: vagrant-prerequisites
	@$(BIN)/python -m lab.vagrant run

vagrant-down: $(STAMP)
	@$(BIN)/python -m lab.vagrant down
