##@ Coverage

# The languages that `make coverage` measures. Go is last, because its report includes the nodes of the other suites.
LANGUAGES ?= typescript python go

COVERAGE_PY_VERSION := 7.17.3
C8_VERSION := 10.1.3

COVERAGE := $(CURDIR)/bin/coverage
COVERAGE_DATA := $(COVERAGE)/data
GO_COVER := -cover -coverpkg=./...
COVERAGE_PY = MOBULA_COVERAGE_DATA="$(COVERAGE_DATA)" .venv/bin/python -m coverage
COVERAGE_PY_CONFIG := $(CURDIR)/tools/coverage/coverage.ini

.PHONY: coverage
coverage: ## Run the quick tests, and report the lines that they do not run. LANGUAGES='go python typescript' chooses some.
	@$(foreach language,$(filter-out go python typescript,$(LANGUAGES)),$(error LANGUAGES has the unknown $(language)))
	@rm -rf "$(COVERAGE_DATA)"
	@$(MAKE) --jobs 1 $(LANGUAGES:%=coverage-measure-%) $(LANGUAGES:%=coverage-convert-%)
	@$(PYTHON) tools/coverage/report.py "$(COVERAGE)" $(LANGUAGES)

# measured runs the test command $(2) of the language $(1). If tests fail, the report is still written, and says so.
measured = export GOCOVERDIR="$(COVERAGE_DATA)/go"; { $(2); } || touch "$(COVERAGE_DATA)/$(1).failed"
MAKE_MEASURED = $(MAKE) --keep-going NODE_BINARY="$(COVERAGE)/mobula"

# If GOCOVERDIR is set, a node that stops gives the workers of every language time to write their data.
.PHONY: coverage-node
coverage-node:
	@echo "==> go build -cover bin/coverage/mobula"
	@mkdir -p "$(COVERAGE_DATA)/go"
	@$(FAST_GO) $(GO_BUILD) $(GO_COVER) -ldflags '-s -w -X main.version=$(VERSION)' -o "$(COVERAGE)/mobula" ./cmd/mobula

# The Go workers of most tests are the test programs themselves. `go test` would give each program its own GOCOVERDIR.
.PHONY: coverage-measure-go
coverage-measure-go: NODE_BINARY = $(COVERAGE)/mobula
coverage-measure-go: export RAPID_SEED ?= 1
coverage-measure-go: $(GO_TEST_NEEDS) coverage-node
	@echo "==> go test -cover"
	@$(call measured,go,$(GO_TEST) $(GO_COVER) -exec "env GOGC=100 'GOCOVERDIR=$$GOCOVERDIR'" $(PKG) \
	  -args "-test.gocoverdir=$$GOCOVERDIR")

.PHONY: coverage-convert-go
coverage-convert-go:
	@go tool covdata textfmt -i "$(COVERAGE_DATA)/go" -o "$(COVERAGE)/go.out"

# The package coverage has a .pth file, which starts to measure in every process that has COVERAGE_PROCESS_START.
.PHONY: coverage-measure-python
coverage-measure-python: python typescript .venv-libraries/built coverage-node | .bin/uv.built
	@for environment in .venv .venv-libraries; do \
	  uv pip install --quiet --python $$environment/bin/python coverage==$(COVERAGE_PY_VERSION); \
	done
	@$(call measured,python,MOBULA_COVERAGE_DATA="$(COVERAGE_DATA)" COVERAGE_PROCESS_START="$(COVERAGE_PY_CONFIG)" \
	  $(MAKE_MEASURED) python-test libraries-test)

# Combining warns about the incomplete files of killed processes. The second command runs no code, but adds the modules
# that no test has imported.
.PHONY: coverage-convert-python
coverage-convert-python:
	@$(COVERAGE_PY) combine --quiet --append --rcfile "$(COVERAGE_PY_CONFIG)"
	@$(COVERAGE_PY) run --append --data-file "$(COVERAGE_DATA)/python/coverage" --source clients/python/src/mobula /dev/null
	@$(COVERAGE_PY) lcov --quiet --rcfile "$(COVERAGE_PY_CONFIG)" -o "$(COVERAGE)/python.lcov"

.PHONY: coverage-measure-typescript
coverage-measure-typescript: python typescript coverage-node
	@$(call measured,typescript,NODE_V8_COVERAGE="$(COVERAGE_DATA)/typescript" $(MAKE_MEASURED) typescript-test npm-test)

.bin/c8.built: tools/make/coverage.mk
	@tools/cached.sh c8 '' 'npm install --prefix "$$PREFIX/.env" --ignore-scripts --no-audit --no-fund --loglevel=error \
	  c8@$(C8_VERSION); ln -s .env/node_modules/.bin/c8 "$$PREFIX"'

# The tests run without source maps. Compiling again adds the maps, and moves no code.
.PHONY: coverage-convert-typescript
coverage-convert-typescript: .bin/c8.built
	@cd clients/typescript && node_modules/.bin/tsc --noCheck --sourceMap && \
	c8 report --temp-directory "$(COVERAGE_DATA)/typescript" --merge-async --all --src build/src \
	  --include 'build/src/**/*.js' --reporter text-lcov >"$(COVERAGE)/typescript.lcov"
