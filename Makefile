# Everything that a developer or a CI machine runs. It needs Go, Python (3.11 or newer), Node (20 or newer), git, make and a C compiler
# (for the race detector). The tools of Go are pinned modules under tools/, built from source into .bin/ once and again only when their
# go.mod changes: prebuilt binaries would be quicker to fetch, but none comes for every platform. The tools of Python are pinned in
# clients/python/requirements-dev.txt and live in .venv, those of TypeScript in clients/typescript/package-lock.json.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
# The checks share the module's files and both cores: one after the other is quicker, and its output can be read.
.NOTPARALLEL:
.DELETE_ON_ERROR:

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
# The Python for .venv (3.11 or newer), and others that `make python-test` runs the suite on as well where they are installed.
PYTHON ?= python3
PYTHONS ?= 3.12 3.13
# Flags of the demo and of the benchmark; BENCH_JSON=file also writes the benchmark's results there.
DEMO_FLAGS ?=
BENCH_FLAGS ?=
BENCH_JSON ?=

.PHONY: help
help: ## Show this list.
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-15s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

# One rule for every tool module: build what its go.mod lists as tools, for this machine whatever GOOS and GOARCH say.
.bin/%.built: tools/%/go.mod tools/%/go.sum
	@echo "==> build tools/$* (once)"
	@mkdir -p .bin
	@GOOS= GOARCH= GOWORK=off go -C tools/$* build -mod=readonly -buildvcs=false -trimpath -ldflags='-s -w' -o "$(CURDIR)/.bin/" tool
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
	@go vet ./...
	@echo "==> golangci-lint"
	@.bin/golangci-lint run --allow-parallel-runners ./...
	@echo "==> buf lint, format, breaking"
	@.bin/buf lint
	@.bin/buf format -d --exit-code
	@tools/buf-breaking.sh "$(PROTO_BASE)"
	@echo "==> build for darwin"
	@GOOS=darwin CGO_ENABLED=0 go build ./...

.PHONY: build
build: ## Build bin/mobula.
	@echo "==> go build bin/mobula ($(VERSION))"
	@mkdir -p bin
	@CGO_ENABLED=0 go build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o bin/mobula ./cmd/mobula

# python-package puts the package into the environment $(1), editable, with bin/mobula and, where there is a C compiler, its extension.
define python-package
@MOBULA_BUILD_BINARY="$(CURDIR)/bin/mobula" $(1)/bin/python -m pip install --quiet --disable-pip-version-check \
  --no-build-isolation --no-deps --editable clients/python
endef

# python-env makes the environment $(1) with the Python $(2): what requirements-$(3).txt pins, and the package.
define python-env
@echo "==> $(1): install the tools and the package (once)"
@$(2) -m venv --clear $(1)
@$(1)/bin/python -m pip install --quiet --disable-pip-version-check -r clients/python/requirements-$(3).txt
$(call python-package,$(1))
@touch $@
endef
PYTHON_PINS := clients/python/requirements-dev.txt clients/python/pyproject.toml clients/python/hatch_build.py

.venv/built: $(PYTHON_PINS) | build
	$(call python-env,.venv,$(PYTHON),dev)

.venv-libraries/built: $(PYTHON_PINS) $(wildcard clients/python/*-libraries.txt) | build
	$(call python-env,.venv-libraries,$(PYTHON),libraries)

.venv-%/built: $(PYTHON_PINS) | build
	$(call python-env,.venv-$*,python$*,dev)

# One build serves every Python.
PYTHON_EXTENSION := clients/python/src/mobula/_fast.abi3.so
$(PYTHON_EXTENSION): $(wildcard clients/python/src/mobula/_c/*) | .venv/built
	@echo "==> build the extension of the Python client"
	$(call python-package,.venv)

.PHONY: python
python: build .venv/built $(PYTHON_EXTENSION) ## Make .venv: the Python client, editable, with the binary just built, and the tools that check it.
	@mkdir -p clients/python/src/mobula/_bin
	@install -m 755 bin/mobula clients/python/src/mobula/_bin/mobula

# Python that is no part of the package: programs and tests, whose functions need no docstrings.
PYTHON_OUTSIDE := examples tests/bench tests/languages

.PHONY: python-lint
python-lint: python ## Check style and types of the Python client.
	@echo "==> ruff check, ruff format, mypy, pyright"
	@cd clients/python && ../../.venv/bin/ruff check . && ../../.venv/bin/ruff format --check . && ../../.venv/bin/mypy
	@.venv/bin/ruff check --config clients/python/pyproject.toml --ignore D1 $(PYTHON_OUTSIDE)
	@cd clients/python && ../../.venv/bin/basedpyright --pythonpath ../../.venv/bin/python

.PHONY: python-test
python-test: python ## Run the suite of the Python client, on every Python that is here.
	@echo "==> pytest: $$(.venv/bin/python --version)"
	@cd clients/python && ../../.venv/bin/python -m pytest -q --ignore tests/libraries
	@for version in $(PYTHONS); do \
	  if "python$$version" -c '' 2>/dev/null; then \
	    $(MAKE) --no-print-directory ".venv-$$version/built"; \
	    echo "==> pytest: Python $$version"; (cd clients/python && "../../.venv-$$version/bin/python" -m pytest -q --ignore tests/libraries); \
	  else echo "==> Python $$version is not here: not tested"; fi; \
	done

.PHONY: libraries-test
libraries-test: python .venv-libraries/built ## Run the suites of tune, serve, train, rl and data, in .venv-libraries: it has torch, which is some GB.
	@echo "==> pytest: the libraries"
	@cd clients/python && ../../.venv-libraries/bin/python -m pytest -q tests/libraries

.PHONY: typescript
typescript: clients/typescript/node_modules/.built ## Build the TypeScript client: clients/typescript/dist.
	@echo "==> tsc: clients/typescript"
	@npm --prefix clients/typescript run --silent build

.PHONY: typescript-test
typescript-test: python typescript ## Run the suite of the TypeScript client, against a node with workers of Python and Go.
	@echo "==> node --test: $$(node --version)"
	@go build -o clients/typescript/build/actors ./examples/actors
	@npm --prefix clients/typescript run --silent check-package >/dev/null
	@MOBULA_BINARY="$(CURDIR)/bin/mobula" MOBULA_PYTHON="$(CURDIR)/.venv/bin/python" npm --prefix clients/typescript run --silent test

.PHONY: typescript-package
typescript-package: build typescript ## Make the npm packages, with the mobula program for this platform: clients/typescript/build/*.tgz.
	@mkdir -p clients/typescript/build
	@node clients/typescript/pack.js clients/typescript/build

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

.PHONY: test
test: generate-check lint python-lint typescript ## Run what every change must pass: generate-check, lint, short tests under the race detector, the suites of Python and TypeScript.
	@echo "==> go test -race -short, one package at a time: many start processes or builds of their own, and two cores are few"
	@go test -race -short -p 1 -timeout 8m $(PKG)
	@$(MAKE) --no-print-directory python-test
	@$(MAKE) --no-print-directory typescript-test

.PHONY: slow
slow: python typescript .venv-libraries/built ## Run the long suites: all tests, every fuzz target for FUZZ_TIME, programs from PyPI, a build for linux/arm64.
	@echo "==> go test -race"
	@go test -race -timeout 60m $(PKG)
	@echo "==> simulate the control plane with $(SEEDS) seeds"
	@go test -v -timeout 120m -run TestSimulation ./controlplane/replica -seeds $(SEEDS) | grep -vE '^=== |--- PASS'
	@tools/fuzz.sh $(FUZZ_TIME)
	@$(MAKE) --no-print-directory scenarios collector-test
	@echo "==> pytest: packages from PyPI that are written for Ray"
	@cd clients/python && MOBULA_THIRD_PARTY=1 ../../.venv/bin/python -m pytest -q tests/test_third_party.py
	@cd clients/python && MOBULA_THIRD_PARTY=all ../../.venv/bin/python -m pytest -q tests/test_third_party.py -k "transformers or ultralytics or neuralforecast"
	@echo "==> pytest: the lowest and the newest versions of what the package needs"
	@cd clients/python && MOBULA_DEPENDENCIES=1 ../../.venv/bin/python -m pytest -q tests/test_dependencies.py
	@echo "==> pytest: what thousands of rounds of mixed work leave behind"
	@cd clients/python && MOBULA_SOAK=2000 ../../.venv/bin/python -m pytest -q tests/test_soak.py
	@echo "==> pytest: the long tests of the libraries"
	@cd clients/python && ../../.venv-libraries/bin/python -m pytest -q -m slow tests/libraries
	@echo "==> build for linux/arm64"
	@GOOS=linux GOARCH=arm64 CGO_ENABLED=0 go build ./...

.PHONY: scenarios
scenarios: python ## Run the failure scenarios, and write docs/scenarios.md.
	@echo "==> scenarios"
	@cd clients/python && MOBULA_BINARY="$(CURDIR)/bin/mobula" ../../.venv/bin/python -m tests.scenarios.report

.PHONY: collector-test
collector-test: python typescript .bin/collector.built ## Send the traces of all three languages through the OpenTelemetry Collector, which takes minutes to build.
	@echo "==> go test: traces through .bin/collector"
	@go test -count=1 -v -run TestATraceGoesOn ./tests/languages -collector "$(CURDIR)/.bin/collector"

.PHONY: demo
demo: ## Run the main example on real input: an index of the Go toolchain's own source.
	@echo "==> examples/wordindex"
	@go run ./examples/wordindex $(DEMO_FLAGS)

.PHONY: bench
bench: build ## Run the benchmark; BENCH_JSON=file also writes its results there.
	@echo "==> tests/bench"
	@go run ./tests/bench -mobula bin/mobula $(if $(BENCH_JSON),-json $(BENCH_JSON)) $(BENCH_FLAGS)

.PHONY: bench-python
bench-python: python ## Run the Python benchmark on Mobula and on Ray in turn; Ray is installed into .venv-ray. BENCH_JSON=file as above.
	@echo "==> tests/bench/beside_ray.py"
	@.venv/bin/python tests/bench/beside_ray.py $(if $(BENCH_JSON),--json $(BENCH_JSON)) $(BENCH_FLAGS)

.PHONY: bench-libraries
bench-libraries: python .venv-libraries/built ## Run the benchmark of the libraries beside their peers, which are installed into .venv-ray-libraries.
	@echo "==> tests/bench/libraries"
	@.venv-libraries/bin/python tests/bench/libraries/run.py $(BENCH_FLAGS)

.PHONY: clean
clean: ## Remove everything that was built, the tools too.
	rm -rf bin .bin .venv .venv-* clients/python/src/mobula/_bin $(PYTHON_EXTENSION) tools/python/node_modules
	rm -rf clients/typescript/build clients/typescript/dist clients/typescript/node_modules
