# Everything that a developer or a CI machine runs. It needs Go, Python (3.11 or newer), Node (20 or newer), git, make and a C compiler
# (for the race detector). The tools of Go are pinned modules under tools/, built from source into .bin/ once and again only when their
# go.mod changes: prebuilt binaries would be quicker to fetch, but none comes for every platform. The tools of Python are pinned in
# clients/python/requirements-*.txt and live in .venv, those of TypeScript in clients/typescript/package-lock.json.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
# The tests start thousands of Python processes. Without bytecode files, each of them would compile the whole client again.
unexport PYTHONDONTWRITEBYTECODE
# An unbuffered `print` writes a line in pieces, and a worker's line can land between the pieces. Tests that need this variable set it.
unexport PYTHONUNBUFFERED
# The tests must not join the user's nodes, and the user's programs must not find the nodes of tests.
TEST_TARGETS := unit go-test tools-test race-test types-test typescript-test package-test dashboard-test slow
$(TEST_TARGETS): export MOBULA_ADDRESS :=
$(TEST_TARGETS): export RAY_ADDRESS :=
$(TEST_TARGETS): export XDG_STATE_HOME := $(CURDIR)/.bin/state
# The property tests draw the same examples in every run. Only `make slow` looks for new ones.
unit go-test tools-test race-test: export RAPID_SEED ?= 1

# Packages that unit, test and slow run; `make unit PKG=./nodemanager/...` for some of them.
PKG ?= ./...
# What the binary says its version is.
VERSION ?= $(shell git describe --tags --always --dirty 2>/dev/null || echo unknown)
# Branch that the schemas must stay compatible with; empty to skip the check.
PROTO_BASE ?= main
# How long `make slow` fuzzes each target.
FUZZ_TIME ?= 20s
# How many clusters `make slow` simulates.
SEEDS ?= 2000
# The first seed and the number of seeds with which `make slow` sends random types between the languages.
TYPE_SEED ?= 2
TYPE_SEEDS ?= 20
# The first seed and the number of seeds of `make random-programs`, and further flags, such as --clusters 2 or --without partition.
PROGRAM_SEED ?= 1
PROGRAM_SEEDS ?= 100
PROGRAM_FLAGS ?=
# The commit whose nodes `make upgrade-test` runs beside the current ones.
UPGRADE_FROM ?= 688c983
# The name of the image that `make image` builds.
IMAGE ?= mobula:dev
# The Python for .venv (3.11 or newer).
PYTHON ?= python3
# How bin/mobula is built. The Go tests and `make check` use plain `go build`, whose compiled packages the tests and linters share.
GO_BUILD ?= CGO_ENABLED=0 go build -trimpath
# How many processes run the Python tests. Many tests wait, so it is one more than the number of cores.
TEST_JOBS ?= $(shell cores=$$(getconf _NPROCESSORS_ONLN); echo $$((cores < 8 ? cores + 1 : 8)))
# Flags of the demo and of the benchmark; BENCH_JSON=file also writes the benchmark's results there.
DEMO_FLAGS ?=
BENCH_FLAGS ?=
BENCH_JSON ?=

# Go's compiler takes about a sixth less time when it collects garbage less often.
FAST_GO = GOGC=400
PYTEST = -m pytest -q -n $(TEST_JOBS) --dist loadfile
# With this variable set, Node.js reads all certificates at each start, which triples the start's cost. Only the installations need it.
NODE_OFFLINE = NODE_EXTRA_CA_CERTS=
PIP_INSTALL = -m pip install --quiet --disable-pip-version-check
# Several suites run at the same time, so each line of their output starts with the name of its suite: `COMMAND $(call label,NAME)`.
label = 2>&1 | while IFS= read -r line || [[ -n $$line ]]; do printf '%-10s | %s\n' '$(1)' "$$line"; done

.PHONY: help
help: ## Show this list.
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-18s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# One rule for every tool module: build what its go.mod lists as tools, for this machine whatever GOOS and GOARCH say.
.bin/%.built: tools/%/go.mod tools/%/go.sum
	@echo "==> build tools/$* (once)"
	@mkdir -p .bin
	@GOOS= GOARCH= GOWORK=off $(FAST_GO) go -C tools/$* build -mod=readonly -buildvcs=false -ldflags='-s -w' -o "$(CURDIR)/.bin/" tool
	@touch $@

tools/python/node_modules/.built: tools/python/package.json tools/python/package-lock.json
	@echo "==> install tools/python (once)"
	@npm --prefix tools/python ci --ignore-scripts --no-audit --no-fund --loglevel=error
	@touch $@

# The client's packages, without what they would build or download.
clients/typescript/node_modules/.built: clients/typescript/package.json clients/typescript/package-lock.json
	@echo "==> install clients/typescript (once)"
	@npm --prefix clients/typescript ci --ignore-scripts --no-audit --no-fund --loglevel=error
	@touch $@

.PHONY: generate
generate: .bin/buf.built .bin/protoc.built tools/python/node_modules/.built clients/typescript/node_modules/.built ## Generate everything that is generated: from proto/, and stubs from annotated Go.
	@echo "==> buf generate"
	@.bin/buf generate
	@.bin/buf generate --template buf.gen.session.yaml
	@.bin/buf generate --template buf.gen.controlplane.yaml
	@tools/trim-generated.sh
	@.bin/buf generate --template buf.gen.typescript.yaml
	@.bin/buf generate --template buf.gen.dashboard.yaml
	@tools/python-gen.sh .bin/gen-python
	@echo "==> go generate"
	@go generate ./...

.PHONY: generate-check
generate-check: .bin/buf.built .bin/protoc.built tools/python/node_modules/.built clients/typescript/node_modules/.built ## Fail, with the difference, if what is generated is not what is here.
	@tools/generate-check.sh $(MAKE) --no-print-directory generate
	@echo "==> test vectors"
	@if command -v python3 >/dev/null; then python3 tests/vectors/generate.py --check; \
	else echo "not checked: their second encoder needs python3, which is not here"; fi

.PHONY: lint
lint: .bin/buf.built .bin/lint.built ## Check style and correctness without running anything.
	@echo "==> gofmt"
	@files=$$(go list -f '{{.Dir}}/*.go' ./...); \
	unformatted=$$(gofmt -l $$files); \
	if [[ -n $$unformatted ]]; then echo "not formatted, run gofmt -w on:"; echo "$$unformatted"; exit 1; fi
	@echo "==> go vet"
	@$(FAST_GO) go vet ./...
	@echo "==> golangci-lint"
	@.bin/golangci-lint run --allow-parallel-runners ./...
	@echo "==> buf lint, format, breaking"
	@.bin/buf lint
	@.bin/buf format -d --exit-code
	@tools/buf-breaking.sh "$(PROTO_BASE)"

.PHONY: build
build: ## Build bin/mobula.
	@echo "==> go build bin/mobula ($(VERSION))"
	@mkdir -p bin
	@$(FAST_GO) $(GO_BUILD) -ldflags '-s -w -X main.version=$(VERSION)' -o bin/mobula ./cmd/mobula

# python-package installs the package into the environment $(1), editable, with bin/mobula and, if there is a C compiler, its extension.
define python-package
@MOBULA_BUILD_BINARY="$(CURDIR)/bin/mobula" $(1)/bin/python $(PIP_INSTALL) --no-build-isolation --no-deps --editable clients/python
endef
PYTHON_PINS := clients/python/requirements-dev.txt clients/python/pyproject.toml clients/python/hatch_build.py

# The dependencies are a step of their own, so that they are installed while Go compiles. Python compiles only the modules that tests
# import. Collecting the tests does that once; otherwise each process of the first run would do it. That run reports any error.
.venv/dependencies: $(PYTHON_PINS)
	@echo "==> .venv: install the tools (once)"
	@$(PYTHON) -m venv --clear .venv
	@.venv/bin/python $(PIP_INSTALL) --no-compile -r clients/python/requirements-dev.txt
	@cd clients/python && PYTHONPATH=src ../../.venv/bin/python -m pytest -q --collect-only --ignore tests/libraries >/dev/null || true
	@touch $@

# `make test` leaves these out, because they are a third of the installation.
PYTHON_LINTERS ?= .venv/linters
.venv/linters: clients/python/requirements-lint.txt .venv/dependencies | .venv/built
	@echo "==> .venv: install the linters and type checkers (once)"
	@.venv/bin/python $(PIP_INSTALL) --no-compile -r $<
	@touch $@

.venv-libraries/dependencies: $(PYTHON_PINS) $(wildcard clients/python/*-libraries.txt)
	@echo "==> .venv-libraries: install torch and the other dependencies of the libraries' tests (once)"
	@$(PYTHON) -m venv --clear .venv-libraries
	@.venv-libraries/bin/python $(PIP_INSTALL) --no-compile -r clients/python/requirements-libraries.txt
	@touch $@

# This also builds the extension, which serves every Python.
.venv/built: .venv/dependencies $(wildcard clients/python/src/mobula/_c/*) | build
	$(call python-package,.venv)
	@touch $@

.venv-libraries/built: .venv-libraries/dependencies | .venv/built
	$(call python-package,.venv-libraries)
	@touch $@

.PHONY: python
python: build .venv/built $(PYTHON_LINTERS) ## Make .venv: the Python client, editable, with the binary just built, and the tools that check it.
	@mkdir -p clients/python/src/mobula/_bin
	@install -m 755 bin/mobula clients/python/src/mobula/_bin/mobula

# Python that is no part of the package: programs, tools and tests, whose functions need no docstrings.
PYTHON_OUTSIDE := clients/python-ray deploy tests/chart tests/kubernetes tests/slurm examples tests/bench tests/languages tools/api tools/docs tools/release services/dashboard/web/test/programs

.PHONY: python-lint
python-lint: python ## Check the style and types of the Python client.
	@echo "==> ruff check, ruff format, mypy, pyright"
	@cd clients/python && ../../.venv/bin/ruff check . && ../../.venv/bin/ruff format --check . && ../../.venv/bin/mypy
	@.venv/bin/ruff check --config clients/python/pyproject.toml --ignore D1 $(PYTHON_OUTSIDE)
	@cd tools/api && ../../.venv/bin/mypy --strict check.py
	@cd tools/release && ../../.venv/bin/mypy --strict .
	@cd deploy/image && ../../.venv/bin/mypy --strict --cache-dir ../../.bin/mypy-image .
	@cd clients/python && ../../.venv/bin/mypy ../python-ray/src/mobula_ray.py
	@cd clients/python && ../../.venv/bin/basedpyright --pythonpath ../../.venv/bin/python

.PHONY: python-test
python-test: python ## Run the tests of the Python client.
	@echo "==> pytest: $$(.venv/bin/python --version)"
	@cd clients/python && MOBULA_BINARY="$(CURDIR)/bin/mobula" $(NODE_OFFLINE) \
	  ../../.venv/bin/python $(PYTEST) --no-loadscope-reorder -m 'not slow and not check' --ignore tests/libraries $(call label,python)

.PHONY: package-test
package-test: python typescript ## Build the Python and npm packages, check typed programs and the docs against them, and run Mobula with pip, Jupyter and Dask.
	@echo "==> pytest: packages, typed programs, docs and other tools"
	@cd clients/python && MOBULA_BINARY="$(CURDIR)/bin/mobula" ../../.venv/bin/python $(PYTEST) -m check --ignore tests/libraries
	@cd tools/release && ../../.venv/bin/python -m pytest -q -p no:asyncio test_build.py
	@echo "==> node --test: packages, the generator and docs"
	@go build -ldflags='-s -w' -o clients/typescript/build/actors ./examples/actors
	@MOBULA_PYTHON="$(CURDIR)/.venv/bin/python" npm --prefix clients/typescript run --silent test-package

.PHONY: conda-test
conda-test: python ## Run a smoke test on a Python from conda-forge, if micromamba is installed.
	@tools/conda-test.sh smoke

# The S3 server against which Tune and Train are tested. Without micromamba the tests look for minio on PATH, or are skipped.
.bin/minio.built:
	@if command -v micromamba >/dev/null; then \
	  echo "==> install MinIO from conda-forge (once)"; rm -rf .bin/minio; \
	  micromamba create --quiet --yes --prefix "$(CURDIR)/.bin/minio" --channel conda-forge minio-server && touch $@; \
	else echo "==> MinIO is not installed, because micromamba is not on PATH"; fi
libraries-test slow: export PATH := $(PATH):$(CURDIR)/.bin/minio/bin

.PHONY: libraries-test
libraries-test: python .venv-libraries/built .bin/minio.built ## Run the tests of tune, serve, train, rl and data in .venv-libraries, which takes some GB for torch.
	@echo "==> pytest: the libraries"
	@cd clients/python && MOBULA_BINARY="$(CURDIR)/bin/mobula" ../../.venv-libraries/bin/python $(PYTEST) tests/libraries

.PHONY: api-check
api-check: python typescript .venv-libraries/built ## Fail if a public name, parameter or flag of an earlier version is gone.
	@echo "==> compare the public API with tools/api/records"
	@.venv-libraries/bin/python tools/api/check.py
	@cd tools/api && ../../.venv/bin/python -m pytest -q -p no:asyncio

# Every dependency is pinned, so pip has nothing to resolve.
.venv-docs/dependencies: tools/docs/requirements.txt
	@echo "==> .venv-docs: install MkDocs (once)"
	@$(PYTHON) -m venv --clear .venv-docs
	@.venv-docs/bin/python $(PIP_INSTALL) --no-compile --no-deps -r $<
	@touch $@

.PHONY: docs
docs: build .venv/built .venv-docs/dependencies ## Build the manual as a site in .site. A broken link fails the build.
	@echo "==> mkdocs build"
	@.venv-docs/bin/mkdocs build --strict

.PHONY: docs-serve
docs-serve: build .venv/built .venv-docs/dependencies ## Serve the manual on this machine, and build it again when a page in docs/ changes.
	@.venv-docs/bin/mkdocs serve

.PHONY: typescript
typescript: clients/typescript/node_modules/.built ## Build the TypeScript client: clients/typescript/dist.
	@echo "==> tsc: clients/typescript"
	@npm --prefix clients/typescript run --silent build

.PHONY: typescript-lint
typescript-lint: typescript ## Check the style of the TypeScript client, and the form of its package.
	@echo "==> biome, publint, attw"
	@npm --prefix clients/typescript run --silent lint
	@npm --prefix clients/typescript run --silent check-package >/dev/null

.PHONY: typescript-test
typescript-test: python typescript ## Run the tests of the TypeScript client, against a node with Python and Go workers.
	@echo "==> node --test: $$(node --version)"
	@go build -ldflags='-s -w' -o clients/typescript/build/actors ./examples/actors
	@MOBULA_BINARY="$(CURDIR)/bin/mobula" MOBULA_PYTHON="$(CURDIR)/.venv/bin/python" $(NODE_OFFLINE) \
	  npm --prefix clients/typescript run --silent test $(call label,typescript)

.PHONY: typescript-package
typescript-package: build typescript ## Make the npm packages, with the mobula program for this platform: clients/typescript/build/*.tgz.
	@mkdir -p clients/typescript/build
	@node clients/typescript/pack.js clients/typescript/build

.venv-release/dependencies: tools/release/requirements.txt
	@echo "==> .venv-release: install the build tools (once)"
	@$(PYTHON) -m venv --clear .venv-release
	@.venv-release/bin/python $(PIP_INSTALL) --no-compile -r $<
	@touch $@

.PHONY: release
release: .venv-release/dependencies clients/typescript/node_modules/.built ## Build the archives, wheels and npm packages of all platforms into dist/. It publishes nothing.
	@$(FAST_GO) .venv-release/bin/python tools/release/build.py

.PHONY: release-test
release-test: release .venv/dependencies ## Build a release, inspect its packages, and install those for this machine outside the checkout, without Go.
	@echo "==> pytest: the packages in dist/"
	@cd tools/release && ../../.venv/bin/python -m pytest -q -rs -p no:asyncio

WEB := services/dashboard/web
WEB_TEST = MOBULA_BINARY="$(CURDIR)/bin/mobula" MOBULA_PYTHON="$(CURDIR)/.venv/bin/python" $(NODE_OFFLINE) npm --prefix $(WEB) run --silent

$(WEB)/node_modules/.built: $(WEB)/package.json $(WEB)/package-lock.json
	@echo "==> install $(WEB) (once)"
	@npm --prefix $(WEB) ci --ignore-scripts --no-audit --no-fund --loglevel=error
	@touch $@

.PHONY: dashboard
dashboard: $(WEB)/node_modules/.built ## Build the dashboard's pages into services/dashboard/web/dist. Commit them with their source.
	@echo "==> vite build"
	@$(NODE_OFFLINE) npm --prefix $(WEB) run --silent build

.PHONY: dashboard-lint
dashboard-lint: $(WEB)/node_modules/.built ## Check the types and style of the dashboard's pages, and that the built pages match their source.
	@echo "==> svelte-check, biome, vite build"
	@$(NODE_OFFLINE) npm --prefix $(WEB) run --silent lint
	@$(NODE_OFFLINE) npm --prefix $(WEB) run --silent build -- --outDir build/dist
	@diff --recursive --brief $(WEB)/dist $(WEB)/build/dist || { echo "the built pages are stale: run make dashboard, and commit them"; exit 1; }

.PHONY: dashboard-test
dashboard-test: python $(WEB)/node_modules/.built ## Test the dashboard in a browser against real nodes. It needs chromium on PATH.
	@echo "==> node --test: the dashboard in Chromium"
	@$(WEB_TEST) test

.PHONY: bench-typescript
bench-typescript: python typescript ## Measure calls from Node.js, and from Python, to an actor of Go: by name and through typed stubs.
	@mkdir -p clients/typescript/build && go build -o clients/typescript/build/actors ./examples/actors
	@go run ./codegen/cmd/mobula-gen -ts clients/typescript/build/stubs -python clients/typescript/build/stubs ./examples/actors
	@cd clients/typescript && npx tsc --ignoreConfig --noCheck --module nodenext --target es2022 build/stubs/actors.ts
	@node clients/typescript/bench/calls.js clients/typescript/build/actors
	@PYTHONPATH=clients/typescript/build/stubs .venv/bin/python tests/bench/typed_calls.py clients/typescript/build/actors

.PHONY: unit
unit: ## Run the short tests, without the race detector.
	@echo "==> go test -short"
	@go test -short -timeout 5m $(PKG)

# The Go tests of everything but the runtime and the clients: the generator, the command line, the libraries, the examples, the benchmark, the
# docs and the import rules. `make check` runs them.
NOT_RUNTIME := /mobula/(cmd|codegen|examples|tools|serve|tune|(internal|services)/serve|services/tunereport|tests/(bench|deploy|docs|importrules|manyjobs|newuser|serving))(/|$$)
# Tests that spend their time in the compiler or in other processes. Only `make slow` runs them under the race detector.
NO_RACE := /mobula/(codegen|tests/(bench|deploy|docs|importrules|languages|newuser|servers))(/|$$)
HIDE_EMPTY = | { grep -v --line-buffered 'no test files' || true; }

# Programs that the tests build link twice as fast without debug information.
go-test python-test tools-test race-test types-test: export GOFLAGS += -ldflags=-w
go-test tools-test race-test types-test: GO_BUILD = go build
# The tests themselves run with the usual garbage collector, and use bin/mobula instead of linking their own. Without the GORACE option,
# every process that has the race detector sleeps for a second when it exits. The packages that only drive other processes compile a third
# faster without inlining and debug information.
GO_TEST = MOBULA_TEST_BINARY="$(CURDIR)/bin/mobula" GORACE=atexit_sleep_ms=0 $(NODE_OFFLINE) $(FAST_GO) go test \
  -exec 'env GOGC=100' -vet=off -timeout 20m $(foreach p,./tests/... ./cmd/mobula,-gcflags='$(p)=-l -dwarf=false')
# The packages of PKG, the slowest first. They wait much of the time, and the others then fill both cores until the end.
SLOWEST := /(tests/(integration|servers|languages|newuser)|cmd/mobula|cmd/mobula-gen|go/mobula|replica|telemetry|nodemanager/(service|workerpool))$$
PACKAGES = go list $(PKG) | awk '$$0 ~ "$(SLOWEST)" { print; next } { rest = rest $$0 "\n" } END { printf "%s", rest }'

.PHONY: go-test
go-test: python typescript ## Run the short Go tests of the runtime and the Go client, including those that call Python and TypeScript.
	@echo "==> go test -short"
	@$(GO_TEST) -short -skip TestTheDeclaredTypeArrives $$($(PACKAGES) | grep -vE '$(NOT_RUNTIME)') $(call label,go) $(HIDE_EMPTY)

.PHONY: tools-test
tools-test: python typescript ## Run the short Go tests of the generator, the docs, a new user's module, the benchmark and the import rules.
	@echo "==> go test -short: tools and docs"
	@$(GO_TEST) -short -p 2 $$($(PACKAGES) | grep -E '$(NOT_RUNTIME)' | grep -E '$(NO_RACE)') $(HIDE_EMPTY)

.PHONY: race-test
race-test: python typescript ## Run the short Go tests of the runtime, the Go client, the commands and the libraries under the race detector.
	@echo "==> go test -race -short"
	@$(GO_TEST) -race -short -p 2 $$($(PACKAGES) | grep -vE '$(NO_RACE)') $(HIDE_EMPTY)

.PHONY: types-test
types-test: python typescript ## Send random types and values between every pair of languages, by every route.
	@echo "==> go test: declared types"
	@$(GO_TEST) -run TestTheDeclaredTypeArrives ./tests/languages

.PHONY: test
test: ## Install what is needed, and run the tests of the runtime and of the Go, Python and TypeScript clients.
	@$(MAKE) --no-print-directory --jobs 3 GO_BUILD='go build' PYTHON_LINTERS= python-test go-test typescript-test
	@echo "==> all tests passed"

# generate-check rewrites sources, so the other checks start after it.
.PHONY: source-checks
source-checks:
	@$(MAKE) --no-print-directory .bin/lint.built generate-check
	@$(MAKE) --no-print-directory lint python-lint types-test

# The steps that run two at a time use about one core each. The other steps use both cores, or rebuild files that the others read.
.PHONY: check
check: ## Run the linters, type checkers, generated-code checks, API comparison, race detector, and the tests of the docs and libraries.
	@$(MAKE) --no-print-directory GO_BUILD='go build' --jobs 2 .venv-libraries/dependencies .venv-docs/dependencies source-checks
	@$(MAKE) --no-print-directory GO_BUILD='go build' .venv-libraries/built typescript-lint
	@$(MAKE) --no-print-directory GO_BUILD='go build' --jobs 2 conda-test api-check docs dashboard-lint
	@$(MAKE) --no-print-directory GO_BUILD='go build' chart-check package-test dashboard-test tools-test race-test libraries-test
	@echo "==> all checks passed"

.PHONY: slow
slow: python typescript .venv-libraries/built .bin/minio.built $(WEB)/node_modules/.built ## Run the long suites: all tests, every fuzz target for FUZZ_TIME, Python 3.11 to 3.14, programs from PyPI, builds for linux/arm64 and macOS.
	@echo "==> go test -race"
	@go test -race -timeout 60m $(PKG)
	@echo "==> run 5,000 jobs on two nodes"
	@go test -v -timeout 60m ./tests/manyjobs -jobs 5000
	@echo "==> simulate the control plane with $(SEEDS) seeds"
	@go test -v -timeout 120m -run TestSimulation ./controlplane/replica -seeds $(SEEDS) | grep -vE '^=== |--- PASS'
	@echo "==> send random types between the languages, with $(TYPE_SEEDS) seeds"
	@go test -timeout 120m -run TestTheDeclaredTypeArrives ./tests/languages -seed $(TYPE_SEED) -seeds $(TYPE_SEEDS)
	@tools/fuzz.sh $(FUZZ_TIME)
	@$(MAKE) --no-print-directory scenarios random-programs upgrade-test collector-test ray-clients-test remote-test kubernetes-test
	@$(MAKE) --no-print-directory slurm-test deploy-test
	@PYTEST_ADDOPTS='-n $(TEST_JOBS) --dist loadfile' tools/conda-test.sh suite
	@echo "==> pytest: packages from PyPI that are written for Ray"
	@cd clients/python && MOBULA_THIRD_PARTY=1 ../../.venv/bin/python -m pytest -q tests/test_third_party.py
	@cd clients/python && MOBULA_THIRD_PARTY=all ../../.venv/bin/python -m pytest -q tests/test_third_party.py -k "transformers or ultralytics or neuralforecast"
	@echo "==> pytest: the lowest and the newest versions of what the package needs"
	@cd clients/python && MOBULA_DEPENDENCIES=1 ../../.venv/bin/python -m pytest -q tests/test_dependencies.py
	@echo "==> pytest: what thousands of rounds of mixed work leave behind"
	@cd clients/python && MOBULA_SOAK=2000 ../../.venv/bin/python -m pytest -q tests/test_soak.py
	@echo "==> pytest: the long tests of the client and of the libraries"
	@cd clients/python && ../../.venv/bin/python -m pytest -q -m slow --ignore tests/libraries
	@cd clients/python && ../../.venv-libraries/bin/python -m pytest -q -m slow tests/libraries
	@echo "==> pytest: the tests of Hypothesis, with new random examples"
	@cd clients/python && ../../.venv/bin/python -m pytest -q -m hypothesis --hypothesis-profile=random --ignore tests/libraries
	@echo "==> install the TypeScript package from a git URL"
	@MOBULA_BINARY="$(CURDIR)/bin/mobula" npm --prefix clients/typescript run --silent test-slow
	@echo "==> the dashboard after a million tasks"
	@$(WEB_TEST) test-slow
	@$(MAKE) --no-print-directory release-test
	@echo "==> build for linux/arm64"
	@GOOS=linux GOARCH=arm64 CGO_ENABLED=0 go build ./...
	@echo "==> build for darwin"
	@GOOS=darwin CGO_ENABLED=0 $(FAST_GO) go build ./...

.PHONY: scenarios
scenarios: python ## Run the failure scenarios, and write docs/scenarios.md.
	@echo "==> scenarios"
	@cd clients/python && MOBULA_BINARY="$(CURDIR)/bin/mobula" ../../.venv/bin/python -m tests.scenarios.report

.PHONY: random-programs
random-programs: python ## Run PROGRAM_SEEDS random programs from PROGRAM_SEED on, while nodes are killed, paused, drained and partitioned.
	@echo "==> $(PROGRAM_SEEDS) random programs"
	@cd clients/python && MOBULA_BINARY="$(CURDIR)/bin/mobula" \
	  ../../.venv/bin/python -m tests.random_programs $(PROGRAM_SEED) $(PROGRAM_SEEDS) $(PROGRAM_FLAGS)

# The Python whose Ray `make ray-clients-test` uses. By default, Ray is installed into an environment of its own.
RAY_PYTHON ?= $(CURDIR)/.venv-ray-clients/bin/python

$(CURDIR)/.venv-ray-clients/bin/python:
	@echo "==> .venv-ray-clients: install Ray (once)"
	@$(PYTHON) -m venv --clear .venv-ray-clients
	@$@ $(PIP_INSTALL) 'ray[default,serve]==2.60.0' || { rm -rf .venv-ray-clients; exit 1; }

.PHONY: remote-test
remote-test: remote-test-python remote-test-go remote-test-typescript ## Run the suites of the clients through the gateway.

.PHONY: remote-test-python
remote-test-python: python ## Run the tests of the Python client with remote drivers: directly, and then with the connection cut and delayed.
	@go build -o bin/cutproxy ./tests/cutproxy/cmd/cutproxy
	@cd clients/python && for network in '' '$(CURDIR)/bin/cutproxy -cut-every 300ms -cut-bytes 8000000 -delay 1ms'; do \
	  echo "==> pytest: through the gateway $$network"; \
	  MOBULA_BINARY="$(CURDIR)/bin/mobula" PYTHONPATH=tests/remote ../../.venv/bin/python -m pytest -q -p through_gateway --network="$$network" \
	    -m 'not slow and not check' --ignore tests/libraries || exit 1; \
	done

.PHONY: remote-test-go
remote-test-go: python typescript ## Run the tests of the Go client as remote drivers, likewise. tests/integration/testdata/not-remote.txt lists those left out.
	@for network in plain cut; do \
	  echo "==> go test: through the gateway, $$network"; \
	  skip=$$(awk '/^Test/ { print $$1 }' tests/integration/testdata/not-remote.txt | paste -sd'|'); \
	  MOBULA_BINARY="$(CURDIR)/bin/mobula" MOBULA_TEST_REMOTE=$$network $(NODE_OFFLINE) \
	    go test -tags remote -short -count=1 -timeout 30m -skip "^($$skip)$$" ./tests/integration; \
	done

.PHONY: remote-test-typescript
remote-test-typescript: python typescript ## Run the tests of the TypeScript client as remote drivers, likewise. test/remote-suite.ts lists those left out.
	@go build -o bin/cutproxy ./tests/cutproxy/cmd/cutproxy
	@go build -ldflags='-s -w' -o clients/typescript/build/actors ./examples/actors
	@cd clients/typescript && npx tsc --noCheck && \
	  MOBULA_BINARY="$(CURDIR)/bin/mobula" MOBULA_PYTHON="$(CURDIR)/.venv/bin/python" $(NODE_OFFLINE) node build/test/remote-suite.js

.PHONY: ray-clients-test
ray-clients-test: python $(RAY_PYTHON) ## Drive a node's HTTP port with Ray's own clients from PyPI. No Ray cluster is started.
	@echo "==> pytest: Ray's clients"
	@cd clients/python && MOBULA_BINARY="$(CURDIR)/bin/mobula" MOBULA_RAY_PYTHON="$(RAY_PYTHON)" ../../.venv/bin/python -m pytest -q -m slow tests/ray_clients

.bin/slurm.built: tools/unpack-debian.sh
	@echo "==> unpack Slurm from Debian's packages (once)"
	@tools/unpack-debian.sh .bin/slurm munge slurmctld slurmd slurm-client uuid-runtime
	@touch $@

.PHONY: slurm-test
slurm-test: python .bin/slurm.built ## Run batch scripts on a real Slurm with two nodes, in namespaces of its own. It needs root and Debian.
	@echo "==> pytest: Slurm"
	@tests/slurm/cluster.sh .venv/bin/python -m pytest -q -c clients/python/pyproject.toml tests/slurm

.bin/deploy.built: tools/unpack-debian.sh
	@echo "==> unpack Prometheus and systemd from Debian's packages (once)"
	@tools/unpack-debian.sh .bin/deploy prometheus systemd
	@touch $@

.PHONY: deploy-test
deploy-test: .bin/deploy.built ## Check the systemd units with systemd-analyze, and the alerts with promtool and a real Prometheus. It needs Debian.
	@echo "==> go test: systemd and Prometheus"
	@go test -count=1 ./tests/deploy -tools "$(CURDIR)/.bin/deploy"

.bin/mobula-$(UPGRADE_FROM):
	@echo "==> go build $@ (once)"
	@mkdir -p .bin
	@source=$$(mktemp -d); trap 'rm -rf "$$source"' EXIT; git archive $(UPGRADE_FROM) | tar -x -C "$$source"; \
	  CGO_ENABLED=0 go -C "$$source" build -trimpath -ldflags '-s -w -X main.version=$(UPGRADE_FROM)' -o "$(CURDIR)/$@" ./cmd/mobula

.PHONY: upgrade-test
upgrade-test: python .bin/mobula-$(UPGRADE_FROM) ## Run random programs on nodes of two versions, and during a rolling upgrade. It needs the git history.
	@echo "==> pytest: upgrade from $(UPGRADE_FROM)"
	@cd clients/python && MOBULA_BINARY="$(CURDIR)/bin/mobula" MOBULA_EARLIER_BINARY="$(CURDIR)/.bin/mobula-$(UPGRADE_FROM)" \
	  ../../.venv/bin/python -m pytest -q -m slow tests/test_random_programs.py

# Helm takes minutes to compile, so it is built only on a machine that has neither Helm nor micromamba.
.bin/helm.built:
	@if command -v micromamba >/dev/null; then \
	  echo "==> install Helm from conda-forge (once)"; rm -rf .bin/helm; \
	  micromamba create --quiet --yes --prefix "$(CURDIR)/.bin/helm" --channel conda-forge kubernetes-helm; touch $@; \
	elif ! command -v helm >/dev/null; then \
	  echo "==> build Helm (once)"; \
	  GOBIN="$(CURDIR)/.bin/helm/bin" $(FAST_GO) go install -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' helm.sh/helm/v3/cmd/helm@v3.19.0; touch $@; \
	fi
chart-check: export PATH := $(CURDIR)/.bin/helm/bin:$(PATH)

.PHONY: chart-check
chart-check: build .venv/built .bin/helm.built ## Lint and render the Helm chart.
	@echo "==> helm lint, pytest: the chart"
	@helm lint --strict --quiet deploy/helm/mobula
	@.venv/bin/python -m pytest -q -p no:asyncio -p no:cacheprovider tests/chart

.PHONY: image
image: build .venv/built ## Build the image of deploy/Dockerfile without Docker, as bin/mobula-image.tar. It needs Debian 12.
	@echo "==> deploy/image/build.py"
	@.venv/bin/python deploy/image/build.py --binary bin/mobula --cache .bin/image --name $(IMAGE) --output bin/mobula-image.tar

.PHONY: kubernetes-test
kubernetes-test: override IMAGE := mobula:dev
kubernetes-test: image ## Run the image on a real Kubernetes with KubeRay, in namespaces of its own. It needs root and micromamba.
	@echo "==> pytest: Kubernetes"
	@cd tests/kubernetes && ../../.venv/bin/python -m harness run ../../.venv/bin/python -m pytest

.PHONY: collector-test
collector-test: python typescript .bin/collector.built ## Send the traces of all three languages through the OpenTelemetry Collector, which takes minutes to build.
	@echo "==> go test: traces through .bin/collector"
	@go test -count=1 -v -run TestATraceGoesOn ./tests/languages -collector "$(CURDIR)/.bin/collector"

# The demo's own node stops with the program, so the report is written from a record. A running node is asked directly.
DEMO_RECORD := $(if $(filter-out local,$(MOBULA_ADDRESS)),,bin/demo-history)

.PHONY: demo
demo: build ## Run the main example on real input, an index of the Go toolchain's own source, and write a report of the run.
	@echo "==> examples/wordindex"
	@rm -rf bin/demo-history
	@go run ./examples/wordindex $(DEMO_RECORD:%=-history %) $(DEMO_FLAGS)
	@echo "==> a report of this run, to open in a browser"
	@bin/mobula report $(DEMO_RECORD:%=--history-dir %) --output bin/demo-report.html

.PHONY: bench
bench: build ## Run the benchmark; BENCH_JSON=file also writes its results there.
	@echo "==> tests/bench"
	@go run ./tests/bench -mobula bin/mobula $(if $(BENCH_JSON),-json $(BENCH_JSON)) $(BENCH_FLAGS)

.PHONY: bench-python
bench-python: python ## Run the Python benchmark on Mobula and on Ray in turn; Ray is installed into .venv-ray. BENCH_JSON=file as above.
	@echo "==> tests/bench/beside_ray.py"
	@.venv/bin/python tests/bench/beside_ray.py $(if $(BENCH_JSON),--json $(BENCH_JSON)) $(BENCH_FLAGS)

.PHONY: bench-workloads
bench-workloads: python ## Measure tasks that do work, on Mobula, Ray, Dask and multiprocessing. BENCH_FLAGS=--readme prints the README's table.
	@echo "==> tests/bench/workloads"
	@.venv/bin/python tests/bench/workloads/run.py $(BENCH_FLAGS)

.PHONY: bench-dashboard
bench-dashboard: python ## Measure the CPU time and the memory that an open page of the dashboard costs its node.
	@echo "==> tests/bench/dashboard.py"
	@.venv/bin/python tests/bench/dashboard.py $(BENCH_FLAGS)

.PHONY: bench-transfers
bench-transfers: python ## Measure a shuffle and a broadcast between nodes, on Mobula and on Ray.
	@echo "==> tests/bench/transfers.py"
	@.venv/bin/python tests/bench/transfers.py $(BENCH_FLAGS)

.PHONY: bench-scaling
bench-scaling: python ## Measure how well tasks spread over 2, 8 and 32 nodes, beside Ray, and the CPU time per task.
	@echo "==> tests/bench/scaling.py"
	@.venv/bin/python tests/bench/scaling.py $(BENCH_FLAGS)

.PHONY: bench-simulation
bench-simulation: ## Measure the CPU time per task, and Evolution Strategies, on a thousand nodes with simulated workers.
	@echo "==> tests/bench/simulation"
	@go run ./tests/bench/simulation $(BENCH_FLAGS)

.PHONY: bench-submissions
bench-submissions: python ## Measure submissions through the Jobs API, on Mobula and on Ray.
	@echo "==> tests/bench/submissions.py"
	@.venv/bin/python tests/bench/submissions.py $(BENCH_FLAGS)

.PHONY: bench-autoscaler
bench-autoscaler: python ## Measure the time from new demand to a task on a new local node, and the time of a decision.
	@echo "==> tests/bench/autoscaler.py"
	@.venv/bin/python tests/bench/autoscaler.py $(BENCH_FLAGS)
	@echo "==> a decision over 1,000 nodes and 100,000 pending tasks; the goal is 100 ms"
	@go test -run '^$$' -bench Decide ./services/autoscaler/decision

.PHONY: bench-remote
bench-remote: python ## Measure a remote driver on loopback, beside plain TCP and Ray Client.
	@echo "==> tests/bench/remote.py"
	@.venv/bin/python tests/bench/remote.py $(BENCH_FLAGS)

.PHONY: bench-libraries
bench-libraries: python .venv-libraries/built ## Run the benchmark of the libraries beside their peers, which are installed into .venv-ray-libraries.
	@echo "==> tests/bench/libraries"
	@.venv-libraries/bin/python tests/bench/libraries/run.py $(BENCH_FLAGS)

.PHONY: clean
clean: ## Remove everything that was built, the tools too.
	rm -rf bin dist .bin .site .venv .venv-* clients/python/src/mobula/_bin clients/python/src/mobula/_fast.abi3.so tools/python/node_modules
	rm -rf clients/typescript/build clients/typescript/dist clients/typescript/node_modules $(WEB)/build $(WEB)/node_modules
