# This file has the commands that people type most. `make help-all` also lists those in tools/make.
# CONTRIBUTING.md says what the machine needs. The targets install everything else.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-print-directory

# The version that the binary reports.
VERSION ?= $(shell tools/version.sh)
# The Python from which the environments are created. It must have the version in .python-version.
PYTHON ?= python3
# The command that builds bin/mobula.
GO_BUILD ?= go build
# The stages that `make check`, `make slow` or `make search` runs. By default, it runs all of its stages.
STAGES ?=
# Flags of the demo.
DEMO_FLAGS ?=
# The folder of Markdown files that `make search-demo` searches.
DOCUMENTS ?= docs/concepts

# Go's compiler takes about a sixth less time when it collects garbage less often.
FAST_GO = GOGC=400

# Go compiles every package again for each set of flags. So all targets use the flags with which pip builds the wheel:
# no cgo, which makes a program static, and no paths of this machine.
USER_GOFLAGS := $(filter-out -trimpath,$(shell GOTOOLCHAIN=local go env GOFLAGS 2>/dev/null))
export GOFLAGS := $(strip $(USER_GOFLAGS) -trimpath)
export CGO_ENABLED := 0
# The race detector needs cgo, and a debugger needs the paths. A command that starts with these variables has Go's
# defaults, as a user's program has them. $(1) are further flags.
default-go = CGO_ENABLED= GOFLAGS="$(USER_GOFLAGS) $(1)"

include $(addprefix tools/make/,setup.mk generate.mk lint.mk test.mk components.mk compat.mk variations.mk search.mk simulator.mk coverage.mk bench.mk release.mk)

##@ Main commands

define HELP
Try Mobula:
  make build            build the mobula program as bin/mobula
  make demo             index Go's own source with tasks, and write a report
  make docs-serve       show the manual in a browser
  make bench            compare Mobula with Ray and other peers
Test:
  make test             run the quick tests of the next three targets
  make go-test          test all Go packages, or those of PKG=./PATH/...
  make python-test      test the Python client
  make typescript-test  test the TypeScript client
  make check            run the linters, the race detector and the rest of CI
  make slow             run the long tests, and those with other software
  make search           look for unknown faults for MINUTES=60
  make stress           repeat the tests of TEST=PATH under load
  make coverage         report which lines the quick tests do not run
Develop:
  make format           format the Go, Python and TypeScript code
  make lint             check the Go code and the schemas
  make generate         generate code from the schemas and the annotations
  make clean            remove everything that was built or installed
  make help-all         list all targets
endef

.PHONY: help
help: ## List the main targets.
	@: $(info $(HELP))

.PHONY: help-all
help-all: ## List all targets.
	@awk -F ':.*## ' '/^##@/ { printf "\n%s\n", substr($$0, 5) } \
	  /^[a-z%-]+:.*## / { printf "  make %-26s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## Build bin/mobula.
	@echo "==> go build bin/mobula ($(VERSION))"
	@mkdir -p bin
	@$(FAST_GO) tools/progress.sh 15 'compiling bin/mobula, which takes a minute or two the first time' \
	  $(GO_BUILD) -ldflags '-s -w -X main.version=$(VERSION)' -o bin/mobula ./cmd/mobula

# The demo's own node stops with the program, so the report is written from a record. A running node is asked directly.
DEMO_RECORD := $(if $(filter-out local,$(MOBULA_ADDRESS)),,bin/demo-history)

.PHONY: demo
demo: build ## Run the main example on real input, an index of the Go toolchain's own source, and write a report of the run.
	@echo "==> go build examples/wordindex"
	@$(FAST_GO) tools/progress.sh 15 'compiling the example' $(GO_BUILD) -ldflags=-w -o bin/wordindex ./examples/wordindex
	@echo "==> examples/wordindex"
	@rm -rf bin/demo-history
	@bin/wordindex $(DEMO_RECORD:%=-history %) $(DEMO_FLAGS)
	@echo "==> a report of this run, to open in a browser"
	@bin/mobula report $(DEMO_RECORD:%=--history-dir %) --output bin/demo-report.html

.PHONY: search-demo
search-demo: search-example ## Start a semantic search service in TypeScript, Go and Python. It installs torch.
	@echo "==> load the model, and index $(DOCUMENTS)"
	@$(WITH_BINARY) MOBULA_PYTHON="$(CURDIR)/.venv-libraries/bin/python" exec node examples/search/web/dist/server.js "$(DOCUMENTS)"

.PHONY: test
test: ## Install what is needed, and run the quick tests of every Go package and of the Python and TypeScript clients.
	@tools/progress.sh 60 'make test is still running' $(MAKE) --jobs 3 --keep-going go-test python-test typescript-test
	@echo "==> all tests passed"

.PHONY: check
check: ## Run the other stages of CI: linters, the race detector, and the tests of the packages, the docs and the libraries.
	@$(PYTHON) tools/stages/run.py $(or $(STAGES),check)

.PHONY: slow
slow: ## Run the long tests and those with other software, which take hours, except those that have passed with the same inputs. STAGES='NAME ...' chooses some.
	@$(PYTHON) tools/stages/run.py $(or $(STAGES),slow)

.PHONY: clean
clean: ## Remove everything that was built or installed in this checkout.
	rm -rf bin dist .bin .site .venv .venv-* clients/python/src/mobula/_bin clients/python/src/mobula/_fast.abi3.so tools/*/node_modules
	rm -rf clients/typescript/build clients/typescript/dist clients/typescript/node_modules $(WEB)/build $(WEB)/node_modules
