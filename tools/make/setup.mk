##@ Tools and environments

# Programs are installed into the user's cache directory by tools/cached.sh, and linked from .bin. Python environments belong to
# the checkout, and uv fills them with hard links into its own cache.
#
# Several stages run at the same time after `make setup`. So no target here may write a file that is already up to date.

UV_VERSION := 0.14.1
RAY_VERSION := $(shell cat clients/python/tests/compat/ray-version.txt 2>/dev/null)
WEB := services/dashboard/web

export PATH := $(CURDIR)/.bin:$(PATH)
ifdef PIP_INDEX_URL
export UV_DEFAULT_INDEX ?= $(PIP_INDEX_URL)
endif
# The tests start thousands of Python processes. Without bytecode files, each of them would compile the whole client again.
unexport PYTHONDONTWRITEBYTECODE
# An unbuffered `print` writes a line in pieces, and a worker's line can land between the pieces. Tests that need this variable set it.
unexport PYTHONUNBUFFERED
# With this variable set, Node.js reads all certificates at each start, which triples the start's cost. Only the installations need it.
NODE_OFFLINE = NODE_EXTRA_CA_CERTS=

.PHONY: setup
setup: ## Build and install everything that several stages share. That includes torch, which takes some GB.
	@$(MAKE) --jobs 3 --keep-going python .venv-libraries/built typescript $(WEB)/node_modules/.built tools/buf/node_modules/.built \
	  .bin/gotestsum.built

# A Go module below tools/ lists its programs as tools. They are built for this machine, whatever GOOS and GOARCH say.
.bin/%.built: tools/%/go.mod tools/%/go.sum
	@GOOS= GOARCH= GOWORK=off $(FAST_GO) tools/cached.sh $* "$$(go version; cat tools/$*/* | cksum)" \
	  'go -C tools/$* build -mod=readonly -buildvcs=false -ldflags="-s -w" -o "$$PREFIX/" tool'

.bin/uv.built: tools/make/setup.mk
	@tools/cached.sh uv '' '$(PYTHON) -m venv "$$PREFIX/.env"; \
	  "$$PREFIX/.env/bin/python" -m pip install --quiet --disable-pip-version-check uv==$(UV_VERSION); ln -s .env/bin/uv "$$PREFIX"'

# conda-program installs the program $(1) from the package $(2) of conda-forge.
conda-program = tools/cached.sh $(1) '' \
  'micromamba create --quiet --yes --prefix "$$PREFIX/.env" --channel conda-forge $(2); ln -s .env/bin/$(1) "$$PREFIX"'

# Tune and Train are tested against this S3 server. Without micromamba, the tests look for minio on PATH, or are skipped.
.bin/minio.built:
	@if command -v micromamba >/dev/null; then $(call conda-program,minio,minio-server); fi

# Projects of pixi are tested in submissions and on separate hosts. Without micromamba, those tests are skipped.
.bin/pixi.built:
	@if command -v micromamba >/dev/null; then $(call conda-program,pixi,pixi); fi

# Helm takes minutes to compile, so it is built only on a machine that has neither Helm nor micromamba.
.bin/helm.built:
	@if command -v micromamba >/dev/null; then $(call conda-program,helm,kubernetes-helm); \
	elif ! command -v helm >/dev/null; then $(FAST_GO) tools/cached.sh helm '' \
	  'GOBIN="$$PREFIX" go install -gcflags="all=-N -l -dwarf=false" -ldflags="-s -w" helm.sh/helm/v3/cmd/helm@v3.19.0'; fi

.bin/actionlint.built:
	@if command -v micromamba >/dev/null; then $(call conda-program,actionlint,actionlint=1.7.12); \
	else tools/cached.sh actionlint '' 'GOBIN="$$PREFIX" go install github.com/rhysd/actionlint/cmd/actionlint@v1.7.12'; fi

# This is the mobula program of an earlier commit.
.bin/mobula-%.built:
	@$(FAST_GO) tools/cached.sh mobula-$* '' 'mkdir "$$PREFIX/.source"; git archive $* | tar -x -C "$$PREFIX/.source"; \
	  CGO_ENABLED=0 go -C "$$PREFIX/.source" build -trimpath -buildvcs=false -ldflags "-s -w -X main.version=$*" -o ../mobula-$* ./cmd/mobula; \
	  rm -r "$$PREFIX/.source"'

DEBIAN_slurm := munge slurmctld slurmd slurm-client uuid-runtime
DEBIAN_deploy := prometheus systemd
DEBIAN_gvisor := runsc
DEBIAN_postgres := postgresql
DEBIAN_vm := qemu-system-x86 linux-image-cloud-amd64 busybox-static
.bin/slurm.built .bin/deploy.built .bin/gvisor.built .bin/postgres.built .bin/vm.built: .bin/%.built: tools/unpack-debian.sh
	@echo "==> unpack Debian's $(DEBIAN_$*) (once)"
	@tools/unpack-debian.sh .bin/$* $(DEBIAN_$*)
	@touch $@

# install-once runs the command $(2) unless the target already contains the installation's key. The key is a checksum of
# the output of the command $(1), and of the target's prerequisites except uv.lock. So a pin that changes affects only
# the installations that use it.
define install-once
@key=$$({ $(1) && cat /dev/null $(filter-out $(PYTHON_LOCK),$^); } | cksum); \
if [[ ! -e $@ || $$(<$@) != "$$key" ]]; then echo "==> install $(@D) (once)"; rm -f $@; $(2); fi; \
echo "$$key" >$@
endef

%/node_modules/.built: %/package.json %/package-lock.json
	$(call install-once,node --version,npm --prefix $* ci --ignore-scripts --no-audit --no-fund --loglevel=error)

PYTHON_LOCK := clients/python/uv.lock

.PHONY: python-lock
python-lock: .bin/uv.built ## Update uv.lock after a change of the dependencies in clients/python/pyproject.toml.
	@uv lock --project clients/python --default-index https://pypi.org/simple

# python-environment creates the environment in the target's directory. The command $(1) prints requirements, and $(2)
# are further arguments of `pip install`.
define python-environment
$(call install-once,$(PYTHON) -c 'import sys; print(sys.executable + sys.version)'; echo $(2); $(1), \
  $(PYTHON) -m venv --clear --without-pip $(@D); $(1) | uv pip install --quiet --python $(@D)/bin/python -r - $(2))
endef
# locked-environment installs exactly the dependency groups $(1).
locked-environment = $(call python-environment,tools/python-pins.sh $(1),--no-deps)

# The groups libraries and docs have no pins for an older Python, so their environments would be empty.
.PHONY: recent-python
recent-python:
	@wanted=$$(<.python-version); $(PYTHON) -c "import sys; sys.exit(sys.version_info < ($${wanted/./,}))" || \
	  { echo "this target needs Python $$wanted, but $(PYTHON) is $$($(PYTHON) --version): add PYTHON=python$$wanted" >&2; exit 1; }

.venv/dependencies: $(PYTHON_LOCK) | .bin/uv.built
	$(call locked-environment,test lint)

.venv-libraries/dependencies: $(PYTHON_LOCK) | .bin/uv.built recent-python
	$(call locked-environment,libraries)

.venv-debian/dependencies: private PYTHON := /usr/bin/python3
.venv-debian/dependencies: $(PYTHON_LOCK) | .bin/uv.built
	$(call locked-environment,test lint)

# The lowest versions of the dependencies, and many packages that are written for Ray, have no build for a recent Python.
.venv-oldest/dependencies: private PYTHON := python3.11
.venv-oldest/dependencies: $(PYTHON_LOCK) | .bin/uv.built
	$(call locked-environment,test)

.venv-docs/dependencies: $(PYTHON_LOCK) | .bin/uv.built recent-python
	$(call locked-environment,docs)

# The extension runs on no Python that is older than its headers.
.venv-release/dependencies: private PYTHON := python3.11
.venv-release/dependencies: $(PYTHON_LOCK) | .bin/uv.built
	$(call locked-environment,release)

# The next environments need versions that conflict with uv.lock, so each takes only some pins from there.
# test-pins prints the pins of the group test whose names match the regular expression $(1).
test-pins = tools/python-pins.sh test | grep -E '^($(1))=='

# The drivers of databases and the libraries of table formats take 500 MB, which only two slow stages need.
.venv-sources/dependencies: clients/python/tests/compat/libraries/sources/requirements.txt $(PYTHON_LOCK) | .bin/uv.built
	$(call python-environment,tools/python-pins.sh test,-r $<)

# torch 2.2 needs NumPy 1, and neither has a build for a recent Python.
.venv-torch-%/dependencies: private PYTHON := python3.11
.PRECIOUS: .venv-torch-%/dependencies
.venv-torch-%/dependencies: $(PYTHON_LOCK) | .bin/uv.built
	$(call python-environment,$(call test-pins,cloudpickle|editables|hatchling|protobuf|psutil|pytest.*), \
	  torch==$* numpy==1.26.4)

.venv-ray-tests/dependencies: clients/python/tests/compat/ray-version.txt $(PYTHON_LOCK) | .bin/uv.built
	$(call python-environment,$(call test-pins,hypothesis|joblib|numpy|pandas|pip|psutil|pyarrow|pytest.*), \
	  'ray[default]==$(RAY_VERSION)' 'ray[serve]')

# python-package installs the package as editable, with bin/mobula and, if there is a C compiler, with its extension.
define python-package
@MOBULA_BUILD_BINARY="$(CURDIR)/bin/mobula" uv pip install --quiet --python $(@D)/bin/python \
  --reinstall --no-build-isolation --no-deps --editable clients/python
@touch $@
endef

PYTHON_PROJECT := clients/python/pyproject.toml clients/python/hatch_build.py

.venv/built: .venv/dependencies $(PYTHON_PROJECT) $(wildcard clients/python/src/mobula/_c/*) | build
	$(python-package)

# Both installations write the same extension, so this installation waits for the first.
.venv-libraries/built: .venv-libraries/dependencies $(PYTHON_PROJECT) | python
	$(python-package)

# An older Python cannot load the extension that .venv has built, so its installation is repeated after that one.
.venv-%/built: .venv-%/dependencies .venv/built | python
	$(python-package)

.PHONY: python
python: build .venv/built ## Create .venv with the Python client as an editable install, and with the tools that check it.
	@mkdir -p clients/python/src/mobula/_bin
	@install -C -m 755 bin/mobula clients/python/src/mobula/_bin/mobula

.PHONY: typescript
typescript: clients/typescript/dist/index.js ## Build the TypeScript client into clients/typescript/dist.

clients/typescript/dist/index.js: clients/typescript/node_modules/.built $(shell find clients/typescript/src clients/typescript/commonjs.js clients/typescript/tsconfig*.json)
	@echo "==> tsc: clients/typescript"
	@npm --prefix clients/typescript run --silent build
	@touch $@

.PHONY: search-example
search-example: python typescript .venv-libraries/built
	@echo "==> build examples/search"
	@$(FAST_GO) $(GO_BUILD) -o examples/search/web/dist/search ./examples/search
	@cd examples/search/web && npm install --silent --ignore-scripts --no-package-lock --no-audit --no-fund && npm run --silent build
