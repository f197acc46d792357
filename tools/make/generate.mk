##@ Generated files

GENERATORS := $(addsuffix /node_modules/.built,tools/buf tools/python clients/typescript)

.PHONY: buf
buf: tools/buf/node_modules/.built ## Install the pinned version of buf as .bin/buf.
	@mkdir -p .bin
	@ln -sf ../tools/buf/node_modules/.bin/buf .bin/buf

.PHONY: generate
generate: $(GENERATORS) ## Generate the code of proto/, the copies of the version, and the stubs of annotated Go.
	@tools/generate.sh

.PHONY: generate-check
generate-check: $(GENERATORS) ## Generate that code in a copy of the checkout, and fail if it differs.
	@$(FAST_GO) tools/generate-check.sh
	@echo "==> test vectors"
	@$(PYTHON) tests/vectors/generate.py --check
	@$(PYTHON) tests/vectors/gitignore.py --check

.PHONY: dashboard
dashboard: $(WEB)/node_modules/.built ## Build the dashboard's pages into services/dashboard/web/dist. Commit them with their source.
	@echo "==> vite build"
	@$(NODE_OFFLINE) npm --prefix $(WEB) run --silent build

TYPEDOC := $(addsuffix /node_modules/.built,tools/docs clients/typescript)

.PHONY: docs
docs: build .venv/built .venv-docs/dependencies $(TYPEDOC) ## Build the manual as a site in .site. A broken link fails the build.
	@echo "==> mkdocs build"
	@.venv-docs/bin/mkdocs build --strict --config-file tools/docs/mkdocs.yml

.PHONY: docs-serve
docs-serve: build .venv/built .venv-docs/dependencies $(TYPEDOC) ## Serve the manual on this machine, and build it again when a page in docs/ changes.
	@.venv-docs/bin/mkdocs serve --config-file tools/docs/mkdocs.yml
