##@ Suites of `make test` and `make check`

# The Go packages to test, as in `make unit PKG=./nodemanager/...`.
PKG ?= ./...
# How many processes run the Python tests. Many tests wait, so it is one more than the number of cores.
TEST_JOBS ?= $(shell cores=$$(getconf _NPROCESSORS_ONLN); echo $$((cores < 8 ? cores + 1 : 8)))

# Every suite writes a JUnit report into this directory, if it is set. tools/stages reads the skips and the times from the reports.
MOBULA_TEST_REPORTS ?=
REPORT = $(if $(MOBULA_TEST_REPORTS),"$$(mktemp "$$MOBULA_TEST_REPORTS/$@.XXXXXX")",/dev/null)

# The tests must not join the user's nodes, and the user's programs must not find the nodes of tests.
ALONE = MOBULA_ADDRESS= RAY_ADDRESS= XDG_STATE_HOME="$(CURDIR)/.bin/state"
# This variable adds the long tests of Go and TypeScript to the quick ones.
LONG := MOBULA_TEST_LONG=1
# The program that the tests run as their nodes.
NODE_BINARY = $(CURDIR)/bin/mobula
WITH_BINARY = MOBULA_BINARY="$(NODE_BINARY)"
# Programs that the tests build link twice as fast without debug information.
FAST_LINK = GOFLAGS="$(GOFLAGS) -ldflags=-w"
# With this flag, Go links a program only if it has changed. The last argument is the size of the cache in MiB.
CACHED_LINK = "-toolexec='$(CURDIR)/tools/cached-link.sh' '$(or $(XDG_CACHE_HOME),$(HOME)/.cache)/mobula-build/links' 4096"
# The tests of these suites build the same programs in every run.
go-test python-test: FAST_LINK = GOFLAGS="$(GOFLAGS) -ldflags=-w $(subst ",\",$(CACHED_LINK))"
# Several suites run at the same time, so each line of their output starts with the name of its suite: `COMMAND $(call label,NAME)`.
label = 2>&1 | while IFS= read -r line || [[ -n $$line ]]; do printf '%-10s | %s\n' '$(1)' "$$line"; done

PYTEST = -m pytest -q $(if $(MOBULA_TEST_REPORTS),--junitxml=$(REPORT))
PARALLEL = -n $(TEST_JOBS) --dist loadfile
# pytest-in runs the tests of the Python client in the environment $(1), with the variables $(2).
# Hypothesis takes seconds to compute its tables of characters, so they stay in the environment, which .ci/run keeps.
pytest-in = cd clients/python && $(WITH_BINARY) $(FAST_LINK) HYPOTHESIS_STORAGE_DIRECTORY="$(CURDIR)/$(1)/.hypothesis" $(2) "$(CURDIR)/$(1)/bin/python" $(PYTEST)
# The tests that python-test and libraries-test run, and the expression for their marks.
CLIENT_TESTS ?=
LIBRARY_TESTS ?= tests/libraries
MARKS ?= not long

# Node.js 24 calls fsync on the file of a report, which fails for /dev/null. With an empty JUNIT_REPORT, the scripts write no report.
NODE_TEST = $(ALONE) $(WITH_BINARY) MOBULA_PYTHON="$(CURDIR)/.venv/bin/python" JUNIT_REPORT=$(if $(MOBULA_TEST_REPORTS),$(REPORT))

# go-test-with runs Go tests with the variables $(1). The tests themselves run with the usual garbage collector.
# Without the GORACE option, every process that has the race detector sleeps for a second when it exits.
go-test-with = $(ALONE) MOBULA_TEST_BINARY="$(NODE_BINARY)" GORACE=atexit_sleep_ms=0 $(NODE_OFFLINE) $(FAST_GO) $(1) \
  gotestsum --format pkgname --format-icons text --format-hide-empty-pkg --hide-summary skipped \
  --junitfile $(REPORT) -- $(CACHED_LINK) -count=1 -exec 'env GOGC=100' -vet=off -timeout 20m
GO_TEST = $(call go-test-with,$(FAST_LINK))
GO_DEFAULT_TEST = $(call go-test-with,$(call default-go,-ldflags=-w))
GO_LONG_TEST = $(LONG) $(GO_DEFAULT_TEST) -timeout 2h
GO_TEST_NEEDS := python typescript .bin/gotestsum.built
# The property tests draw the same examples in every run. Only `make search` looks for new ones.
unit go-test race-test long-race-test: export RAPID_SEED ?= 1

.PHONY: unit
unit: ## Run the quick Go tests of PKG. It installs nothing.
	@echo "==> go test"
	@$(ALONE) go test $(CACHED_LINK) -timeout 5m $(PKG)

.PHONY: stress
stress: python typescript ## Repeat tests under CPU load: TEST=PATH [RUN=PATTERN], or SINCE=COMMIT for the new tests. COUNT and MINUTES limit it.
	@$(ALONE) $(NODE_OFFLINE) .venv/bin/python tools/stages/stress.py --test="$${TEST:-}" --run="$${RUN:-}" --since="$${SINCE:-}" \
	  $${COUNT:+--count="$$COUNT"} $${MINUTES:+--minutes="$$MINUTES"}

.PHONY: go-test
go-test: $(GO_TEST_NEEDS) ## Run the quick Go tests of PKG, including those that call Python and TypeScript.
	@echo "==> go test: each package is compiled first, and prints one line when its tests have finished"
	@$(GO_TEST) $(PKG) $(call label,go)

.PHONY: race-test
race-test: $(GO_TEST_NEEDS) ## Run the quick Go tests of PKG under the race detector. It needs a C compiler.
	@echo "==> go test -race"
	@$(GO_DEFAULT_TEST) -race -p 2 $(PKG)

.PHONY: python-test
python-test: python typescript ## Run the quick tests of the Python client.
	@echo "==> pytest: $$(.venv/bin/python --version)"
	@$(call pytest-in,.venv,$(NODE_OFFLINE)) $(PARALLEL) --no-loadscope-reorder -m '$(MARKS)' $(CLIENT_TESTS) $(call label,python)

# The tests of the TypeScript client call this Go program.
.PHONY: go-actors
go-actors: build
	@go build $(CACHED_LINK) -ldflags='-s -w' -o clients/typescript/build/actors ./examples/actors

.PHONY: typescript-test
typescript-test: python typescript go-actors ## Run the quick tests of the TypeScript client, against a node with Python and Go workers.
	@echo "==> node --test: $$(node --version)"
	@$(NODE_TEST) $(NODE_OFFLINE) npm --prefix clients/typescript run --silent test $(call label,typescript)

.PHONY: package-test
package-test: python typescript .bin/pixi.built ## Build the Python packages, check typed programs and the docs, and run Mobula with pip, Jupyter and Dask.
	@$(call pytest-in,.venv) $(PARALLEL) -m 'long(ci=True)'
	@cd tools/release && "$(CURDIR)/.venv/bin/python" $(PYTEST) -p no:asyncio test_build.py

.PHONY: npm-test
npm-test: python typescript go-actors ## Build and install the npm packages, and test the generator and the docs of TypeScript.
	@$(NODE_TEST) env -u MOBULA_BINARY npm --prefix clients/typescript run --silent test-package

.PHONY: install-test
install-test: python ## Run the basic conformance tests against the wheel in a plain environment, and a program for each extra.
	@$(call pytest-in,.venv) -n 2 --dist loadfile tests/installed

.PHONY: conda-test
conda-test: python ## Run a smoke test on the oldest and the newest Python from conda-forge, if micromamba is installed.
	@tools/conda-test.sh smoke 3.11 $(PYTEST) $(PYTHON_PATHS)
	@tools/conda-test.sh smoke 3.15 $(PYTEST) $(PYTHON_PATHS)

.PHONY: portable-build
portable-build:
	@$(FAST_GO) $(GO_BUILD) -tags portable -ldflags '-s -w -X main.version=$(VERSION)' -o bin/portable/ ./cmd/mobula ./examples/hello

.PHONY: portable-smoke-test
portable-smoke-test: python typescript portable-build ## Run the first programs of all three languages on the back end for macOS, without Linux's own features.
	@cd tests/compat/portable && $(ALONE) $(NODE_OFFLINE) "$(CURDIR)/.venv/bin/python" $(PYTEST) -p no:asyncio

.PHONY: libraries-test
libraries-test: python .venv-libraries/built .bin/minio.built ## Run the quick tests of Data, Train, Tune, Serve and RL, and the other tests that need torch.
	@$(call pytest-in,.venv-libraries) $(PARALLEL) -m '$(MARKS)' $(LIBRARY_TESTS)

.PHONY: dashboard-test
dashboard-test: python $(WEB)/node_modules/.built ## Test the dashboard in a browser against real nodes. It needs chromium on PATH.
	@$(NODE_TEST) $(NODE_OFFLINE) npm --prefix $(WEB) run --silent test

# The Python whose Ray the tests use. By default, Ray is installed into an environment of its own.
RAY_PYTHON ?=
RAY_NEEDS := $(if $(RAY_PYTHON),,.venv-ray-tests/dependencies)
PYTHON_WITH_RAY := "$(or $(RAY_PYTHON),$(CURDIR)/.venv-ray-tests/bin/python)"

.PHONY: ray-smoke-test
ray-smoke-test: python .venv-libraries/built $(RAY_NEEDS) ## Run one case each of Ray's own libraries and of Ray's job client, and compare the API with Ray's.
	@$(call pytest-in,.venv-libraries,MOBULA_RAY_PYTHON=$(PYTHON_WITH_RAY)) -n 2 \
	  'tests/compat/libraries/bridge/test_bridge_releases.py::test_library_works[$(basename $(RAY_VERSION))-processing]' \
	  'tests/compat/libraries/ray_api/test_ray_api.py::test_no_name_of_ray_is_left_out[$(basename $(RAY_VERSION))]' \
	  tests/compat/ray_clients/test_ray_jobs.py::test_the_client_submits_follows_stops_lists_and_deletes

# upgrade-from runs tests with the mobula program of the commit $(1) as the earlier version.
upgrade-from = $(MAKE) .bin/mobula-$(1).built; $(call pytest-in,.venv,MOBULA_EARLIER_BINARY="$(CURDIR)/.bin/mobula-$(1)") -m long

.PHONY: upgrade-smoke-test
upgrade-smoke-test: python ## Restart a cluster of the previous release with the current program. It needs the git history.
	@if [[ $$(git rev-parse --is-shallow-repository) == true ]]; then tools/skip.sh upgrade "the clone is shallow"; exit; fi; \
	$(call upgrade-from,$(lastword $(RELEASE_COMMITS))) tests/upgrade/test_upgrade.py

.PHONY: stages-test
stages-test: .venv/dependencies .bin/gotestsum.built tools/buf/node_modules/.built ## Test the runner of the stages, and the scripts that make uses.
	@cd tools/stages && "$(CURDIR)/.venv/bin/python" $(PYTEST) -p no:asyncio
