# This file has the commands that people type most. `make help` also lists those in tools/make.
# CONTRIBUTING.md says what the machine needs. The targets install everything else.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
.DELETE_ON_ERROR:
MAKEFLAGS += --no-print-directory

# The version that the binary reports.
VERSION ?= $(shell tools/version.sh)
# The Python from which the environments are created (3.11 or newer).
PYTHON ?= python3
# How bin/mobula is built. The tests use plain `go build`, whose compiled packages they share with the linters.
GO_BUILD ?= CGO_ENABLED=0 go build -trimpath
# The stages that `make check` or `make slow` runs. By default, it runs all of its stages.
STAGES ?=
# Flags of the demo.
DEMO_FLAGS ?=
# The folder of Markdown files that `make search-demo` searches.
DOCUMENTS ?= docs/concepts

# Go's compiler takes about a sixth less time when it collects garbage less often.
FAST_GO = GOGC=400

include $(addprefix tools/make/,setup.mk generate.mk lint.mk test.mk slow.mk simulator.mk bench.mk release.mk)

##@ Main commands

.PHONY: help
help: ## Show this list.
	@awk -F ':.*## ' '/^##@/ { printf "\n%s\n", substr($$0, 5) } /^[a-z%-]+:.*## / { printf "  make %-24s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)

.PHONY: build
build: ## Build bin/mobula.
	@echo "==> go build bin/mobula ($(VERSION))"
	@mkdir -p bin
	@$(FAST_GO) $(GO_BUILD) -ldflags '-s -w -X main.version=$(VERSION)' -o bin/mobula ./cmd/mobula

# The demo's own node stops with the program, so the report is written from a record. A running node is asked directly.
DEMO_RECORD := $(if $(filter-out local,$(MOBULA_ADDRESS)),,bin/demo-history)

.PHONY: demo
demo: build ## Run the main example on real input, an index of the Go toolchain's own source, and write a report of the run.
	@echo "==> examples/wordindex"
	@rm -rf bin/demo-history
	@go run ./examples/wordindex $(DEMO_RECORD:%=-history %) $(DEMO_FLAGS)
	@echo "==> a report of this run, to open in a browser"
	@bin/mobula report $(DEMO_RECORD:%=--history-dir %) --output bin/demo-report.html

.PHONY: search-demo
search-demo: search-example ## Start a semantic search service in TypeScript, Go and Python. It installs torch.
	@echo "==> load the model, and index $(DOCUMENTS)"
	@$(WITH_BINARY) MOBULA_PYTHON="$(CURDIR)/.venv-libraries/bin/python" exec node examples/search/web/dist/server.js "$(DOCUMENTS)"

.PHONY: test
test: ## Install what is needed, and run the tests of the runtime and of the Go, Python and TypeScript clients.
	@$(MAKE) --jobs 3 --keep-going GO_BUILD='go build' python-test go-test typescript-test
	@echo "==> all tests passed"

.PHONY: check
check: ## Run the other stages of CI: linters, the race detector, and the tests of the packages, the docs and the libraries.
	@$(PYTHON) tools/stages/run.py $(or $(STAGES),check)

.PHONY: slow
slow: ## Run the long suites, which take hours, except those that have passed on this commit. STAGES='NAME ...' chooses some.
	@$(PYTHON) tools/stages/run.py $(or $(STAGES),slow)

.PHONY: clean
clean: ## Remove everything that was built or installed in this checkout.
	rm -rf bin dist .bin .site .venv .venv-* clients/python/src/mobula/_bin clients/python/src/mobula/_fast.abi3.so tools/*/node_modules
	rm -rf clients/typescript/build clients/typescript/dist clients/typescript/node_modules $(WEB)/build $(WEB)/node_modules
