##@ Checks that start no node

# The schemas must stay compatible with this branch, as well as with the releases.
PROTO_BASE ?= main
BUF := tools/buf/node_modules/.bin/buf

.PHONY: lint
lint: tools/buf/node_modules/.built .bin/lint.built ## Check the Go code and the schemas.
	@echo "==> gofmt, golines"
	@.bin/golangci-lint fmt --diff
	@echo "==> go vet"
	@$(FAST_GO) go vet ./...
	@echo "==> golangci-lint"
	@GOGC=300 GOMEMLIMIT=6GiB .bin/golangci-lint run --allow-parallel-runners ./...
	@echo "==> buf lint, format, breaking"
	@$(BUF) lint
	@$(BUF) format -d --exit-code
	@tools/buf-breaking.sh "$(PROTO_BASE)" $(RELEASE_COMMITS)

.PHONY: sizes
sizes: ## Print the largest Go packages, files, functions and types.
	@go run ./tools/sizes

# Python that is no part of the package: programs, tools and tests, whose functions need no docstrings.
PYTHON_OUTSIDE := clients/python-ray deploy tests/chart tests/compat examples tests/bench tests/languages \
  tools/api tools/coverage tools/docs tools/rayscan tools/release tools/stages tools/workflows services/dashboard/web/test/programs

# TypeScript and JavaScript outside the two packages, which have configurations of their own. Stubs are left out.
SCRIPTS_OUTSIDE = $(shell find examples tests/languages tools/api nodemanager services/tunereport \
  -name node_modules -prune -o -name dist -prune -o -name testdata -prune -o \( -name '*.ts' -o -name '*js' \) \
  -exec grep -L 'Code generated' {} +)
FORMAT_SCRIPTS = clients/typescript/node_modules/.bin/biome format --indent-style=space --line-width=120

.PHONY: format
format: .bin/lint.built .venv/dependencies clients/typescript/node_modules/.built $(WEB)/node_modules/.built ## Format the Go, Python and TypeScript code at 120 columns.
	@.bin/golangci-lint fmt
	@cd clients/python && ../../.venv/bin/ruff format --quiet .
	@.venv/bin/ruff format --quiet --config clients/python/pyproject.toml $(PYTHON_OUTSIDE)
	@for package in clients/typescript $(WEB); do (cd $$package && node_modules/.bin/biome format --write); done
	@$(FORMAT_SCRIPTS) --write $(SCRIPTS_OUTSIDE)

.PHONY: python-lint
python-lint: python ## Check the style and types of the Python client.
	@echo "==> ruff check, ruff format, mypy, pyright"
	@cd clients/python && ../../.venv/bin/ruff check . && ../../.venv/bin/ruff format --check . && ../../.venv/bin/mypy
	@.venv/bin/ruff check --config clients/python/pyproject.toml --ignore D1 $(PYTHON_OUTSIDE)
	@.venv/bin/ruff format --check --config clients/python/pyproject.toml $(PYTHON_OUTSIDE)
	@cd tools/api && ../../.venv/bin/mypy --strict check.py
	@cd tools/rayscan && ../../.venv/bin/mypy --strict rayscan
	@cd tools/release && ../../.venv/bin/mypy --strict .
	@cd tools/stages && ../../.venv/bin/mypy --strict run.py stress.py
	@cd tools/coverage && ../../.venv/bin/mypy --strict report.py
	@cd tools/workflows && ../../.venv/bin/mypy --strict jobs.py
	@cd tests/bench && ../../.venv/bin/mypy --strict runner
	@cd deploy/image && ../../.venv/bin/mypy --strict --cache-dir ../../.mypy_cache/image .
	@cd clients/python && ../../.venv/bin/mypy ../python-ray/src/mobula_ray.py
	@cd clients/python && ../../.venv/bin/basedpyright --pythonpath "$(CURDIR)/.venv/bin/python"

.PHONY: typescript-lint
typescript-lint: typescript ## Check the style of the TypeScript client, and the form of its package.
	@echo "==> biome, publint, attw"
	@npm --prefix clients/typescript run --silent lint -- --error-on-warnings
	@$(FORMAT_SCRIPTS) $(SCRIPTS_OUTSIDE)
	@npm --prefix clients/typescript run --silent check-package >/dev/null

.PHONY: dashboard-lint
dashboard-lint: $(WEB)/node_modules/.built ## Check the types and style of the dashboard's pages, and that the built pages match their source.
	@echo "==> svelte-check, biome, vite build"
	@$(NODE_OFFLINE) npm --prefix $(WEB) run --silent lint
	@$(NODE_OFFLINE) npm --prefix $(WEB) run --silent build -- --outDir build/dist
	@diff --recursive --brief $(WEB)/dist $(WEB)/build/dist || { echo "the built pages are stale: run make dashboard, and commit them"; exit 1; }

.PHONY: api-check
api-check: python typescript .venv-libraries/built ## Fail if a public name, parameter or flag of an earlier version is gone.
	@echo "==> compare the public API with tools/api/records"
	@.venv-libraries/bin/python tools/api/check.py
	@cd tools/api && "$(CURDIR)/.venv/bin/python" $(PYTEST) -p no:asyncio

.PHONY: chart-check
chart-check: build .venv/built .bin/helm.built ## Lint and render the Helm chart.
	@echo "==> helm lint, pytest: the chart"
	@helm lint --strict --quiet deploy/helm/mobula
	@.venv/bin/python $(PYTEST) -p no:asyncio -p no:cacheprovider tests/chart

.PHONY: workflow-lint
workflow-lint: .bin/actionlint.built .venv/dependencies ## Check the workflows in .github, and that their jobs cover all stages.
	@echo "==> actionlint, pytest: the workflows"
	@.bin/actionlint
	@cd tools/workflows && "$(CURDIR)/.venv/bin/python" $(PYTEST) -p no:asyncio

.PHONY: vulnerability-check
vulnerability-check: .bin/uv.built ## Look up the dependencies in the databases of Go, PyPI and npm. VULNERABILITY_DB=URL names a mirror of Go's.
	@go run golang.org/x/vuln/cmd/govulncheck@v1.11.0 $(VULNERABILITY_DB:%=-db %) ./...
	@tools/python-pins.sh image test >.bin/audited.txt
	@uv tool run --quiet pip-audit==2.10.1 --strict --no-deps --disable-pip --requirement .bin/audited.txt
	@for package in clients/typescript $(WEB); do npm --prefix $$package audit --package-lock-only; done
