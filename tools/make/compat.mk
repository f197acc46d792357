##@ Tests with other software

# The stages that use these pins run when this file changes.

.bin/azurite.built:
	@tools/cached.sh azurite '' 'npm install --prefix "$$PREFIX/.env" --ignore-scripts --no-audit --no-fund --loglevel=error azurite@3.35.0; \
	  ln -s .env/node_modules/.bin/azurite-blob "$$PREFIX"'

.bin/fake-gcs-server.built:
	@$(FAST_GO) tools/cached.sh fake-gcs-server '' \
	  'CGO_ENABLED=0 GOBIN="$$PREFIX" go install -trimpath -ldflags="-s -w" github.com/fsouza/fake-gcs-server@v1.56.1'

# Data is tested against these database servers.
.bin/mysqld.built:
	@$(call conda-program,mysqld,mysql-server=9)

.bin/initdb.built:
	@$(call conda-program,initdb,postgresql=18)

# Data is tested against this Kafka broker, whose jar files are in .bin/kafka. It needs Maven and Java 17 or newer.
.bin/kafka.built: clients/python/tests/compat/libraries/kafka/pom.xml
	@tools/cached.sh kafka "$$(cksum <$<)" 'cp $< "$$PREFIX/.pom.xml"; mvn --quiet --batch-mode --file "$$PREFIX/.pom.xml" \
	  org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory="$$PREFIX/kafka"'

# Delve refuses programs of a later Go version than its own.
.bin/dlv.built:
	@$(FAST_GO) tools/cached.sh dlv '' 'GOBIN="$$PREFIX" go install github.com/go-delve/delve/cmd/dlv@v1.28.0'

# s3fs needs the version of fsspec that uv.lock has.
.venv-storage/dependencies: $(PYTHON_LOCK) | .bin/uv.built
	$(call python-environment,tools/python-pins.sh test,aiobotocore==3.12.0 botocore==1.45.11 s3fs==2027.1.0)

node-test-%: python typescript go-actors ## Run the quick tests of the TypeScript client on conda-forge's Node.js %. It needs micromamba.
	@tools/cached.sh node-$* '' 'micromamba create --quiet --yes --prefix "$$PREFIX/node-$*" --channel conda-forge nodejs=$*'
	@export PATH="$(CURDIR)/.bin/node-$*/bin:$$PATH"; echo "==> node --test: $$(node --version)"; \
	$(NODE_TEST) $(NODE_OFFLINE) npm --prefix clients/typescript run --silent test

.PHONY: macos-check
macos-check: python ## Vet the Go code, and check the types of the Python client, as they are on macOS.
	@GOOS=darwin GOARCH=arm64 $(FAST_GO) go vet ./...
	@cd clients/python && ../../.venv/bin/mypy --platform darwin --cache-dir ../../.bin/mypy-darwin

.PHONY: cross-build
cross-build: ## Build all Go packages for linux/arm64 and for macOS.
	@GOOS=linux GOARCH=arm64 $(FAST_GO) go build ./...
	@GOOS=darwin $(FAST_GO) go build ./...

.PHONY: gvisor-test
gvisor-test: python typescript .bin/gvisor.built ## Run programs under gVisor. It needs root and Debian.
	@$(call pytest-in,.venv,PATH="$(CURDIR)/.bin/gvisor/usr/bin:$$PATH") $(PYTHON_PATHS)

.PHONY: cgroup2-test
cgroup2-test: .bin/vm.built ## Test control groups of version 2 in a virtual machine with Debian's kernel. It needs Debian on x86-64.
	@echo "==> go test in a virtual machine: control groups of version 2"
	@tests/greedy/vm.sh .bin/vm

.PHONY: dependencies-test
dependencies-test: python .venv-oldest/built ## Test the wheel with the lowest and the newest allowed version of every dependency.
	@$(call pytest-in,.venv-oldest) -k 'not newest' $(PYTHON_PATHS)
	@$(call pytest-in,.venv) -k newest $(PYTHON_PATHS)

.PHONY: conda-environments-test
conda-environments-test: python ## Run tasks in runtime environments of conda. It needs micromamba.
	@$(call pytest-in,.venv) $(PYTHON_PATHS)

torch-test-%: python ## Run Train, the collectives and the tests of tensors on the version % of torch.
	@$(MAKE) .venv-torch-$*/built
	@$(call pytest-in,.venv-torch-$*) -m '' $(PYTHON_PATHS)

.PHONY: database-test
database-test: python .venv-sources/built .bin/initdb.built .bin/mysqld.built ## Read and write PostgreSQL and MySQL with Data. It needs micromamba.
	@$(call pytest-in,.venv-sources) $(PYTHON_PATHS)

.PHONY: table-formats-test
table-formats-test: python .venv-sources/built .bin/minio.built ## Test Data with Delta Lake, Iceberg, Lance and WebDataset.
	@$(call pytest-in,.venv-sources) $(PYTHON_PATHS)

.PHONY: kafka-test
kafka-test: python .venv-sources/built .venv-bench/dependencies .bin/kafka.built ## Read ranges and streams from a Kafka broker, and compare with Ray. It needs Maven and Java.
	@$(call pytest-in,.venv-sources,MOBULA_RAY_PYTHON="$(CURDIR)/.venv-bench/bin/python") $(PYTHON_PATHS)

.PHONY: kafka-faults-test
kafka-faults-test: python .venv-sources/built .bin/kafka.built ## Check the sinks of streams after 100 faults. SEED=N chooses other faults.
	@$(call pytest-in,.venv-sources,SEED=$(SEED)) -s $(PYTHON_PATHS)

.PHONY: kafka-memory-test
kafka-memory-test: python .venv-sources/built .bin/kafka.built ## Check that the memory of a stream stays level for an hour.
	@$(call pytest-in,.venv-sources) -s $(PYTHON_PATHS)

.PHONY: optimizers-test
optimizers-test: python .venv-libraries/built ## Test Tune with Ax, BOHB, Nevergrad, Keras and Weights & Biases.
	@$(call pytest-in,.venv-libraries) $(PYTHON_PATHS)

.PHONY: frameworks-test
frameworks-test: python .venv-libraries/built ## Run the examples that use JAX, Keras and a language model.
	@$(call pytest-in,.venv-libraries) $(PYTHON_PATHS)

.PHONY: bridge-test
bridge-test: python .venv-libraries/built ## Run Ray's own libraries, in each supported release.
	@$(call pytest-in,.venv-libraries) $(PYTHON_PATHS)

.PHONY: ray-api-test
ray-api-test: python .venv-libraries/built ## Compare the API with that of Ray's newest releases.
	@$(call pytest-in,.venv-libraries) $(PYTHON_PATHS)

.PHONY: switch-test
switch-test: python .venv-oldest/built ## Install and remove mobula-ray beside Ray in every order, and run packages that require Ray. It needs the git history.
	@$(call pytest-in,.venv-oldest) $(PYTHON_PATHS)

.PHONY: third-party-test
third-party-test: python .venv-oldest/built ## Run packages from PyPI that are written for Ray.
	@$(call pytest-in,.venv-oldest) $(PYTHON_PATHS)

.PHONY: llm-test
llm-test: python .venv-oldest/built ## Start frameworks for language models on two nodes with declared GPUs.
	@$(call pytest-in,.venv-oldest) $(PYTHON_PATHS)

.PHONY: oracles-test
oracles-test: python $(RAY_NEEDS) ## Compare random programs with real Ray. SEED=N repeats a run.
	@$(call pytest-in,.venv,MOBULA_RAY_PYTHON=$(PYTHON_WITH_RAY)) $(PYTHON_PATHS)

.PHONY: ray-scan
ray-scan: python .venv-libraries/built .venv-bench/built ## Download the packages in tools/rayscan/packages.txt, and check the names of Ray that they use.
	@rm -rf .bin/rayscan
	@.venv/bin/python -m pip download --quiet --no-deps --only-binary :all: --python-version 3.12 --ignore-requires-python \
	  --dest .bin/rayscan --requirement tools/rayscan/packages.txt
	@cd tools/rayscan && $(WITH_BINARY) "$(CURDIR)/.venv-libraries/bin/python" -m rayscan ../../.bin/rayscan \
	  --ray-python "$(CURDIR)/.venv-bench/bin/python"

.PHONY: ray-scan-test
ray-scan-test: python .venv-libraries/built ## Test the scanner, and check the names that it has stored.
	@cd tools/rayscan && $(WITH_BINARY) "$(CURDIR)/.venv-libraries/bin/python" $(PYTEST) -p no:asyncio

.PHONY: ray-clients-test
ray-clients-test: python $(RAY_NEEDS) ## Drive a node's HTTP port with Ray's own clients. RAY_PYTHON=PATH uses an installed Ray.
	@$(call pytest-in,.venv,MOBULA_RAY_PYTHON=$(PYTHON_WITH_RAY)) $(PYTHON_PATHS)

.PHONY: ray-conformance
ray-conformance: $(RAY_NEEDS) ## Run the conformance suite on real Ray.
	@CONFORMANCE_BACKEND=ray $(PYTHON_WITH_RAY) $(PYTEST) -c /dev/null --rootdir clients/python --timeout 300 $(TESTS)

.PHONY: kubernetes-test
kubernetes-test: override IMAGE := mobula:dev
kubernetes-test: image ## Run the image on a real Kubernetes with KubeRay, in namespaces of its own. It needs root and micromamba.
	@cd tests/compat/kubernetes && "$(CURDIR)/.venv/bin/python" -m harness run "$(CURDIR)/.venv/bin/python" $(PYTEST)

.PHONY: slurm-test
slurm-test: python .bin/slurm.built ## Run batch scripts on a real Slurm with two nodes, in namespaces of its own. It needs root and Debian.
	@.venv/bin/python $(PYTEST) -c clients/python/pyproject.toml $(TESTS)

.PHONY: postgres-test
postgres-test: .bin/gotestsum.built .bin/postgres.built ## Test examples/postgres on two nodes, with Debian's PostgreSQL server. It needs Debian.
	@cd examples/postgres && go mod tidy -diff && go tool mobula-gen check ./... && go vet -tags postgres .
	@cd examples/postgres && $(GO_LONG_TEST) -tags postgres . -unpacked "$(CURDIR)/.bin/postgres"

.PHONY: library-types
library-types: $(GO_TEST_NEEDS) ## Send the types of Kubernetes, gonum and decimal.js between the languages. It downloads them.
	@npm install --prefix .bin/library-types --no-save --ignore-scripts --no-audit --no-fund --loglevel=error decimal.js@10.6.0
	@$(GO_LONG_TEST) -tags libraries -run TestTypesOfRealLibrariesArrive ./tests/languages

.PHONY: debugger-test
debugger-test: python .bin/gotestsum.built .bin/dlv.built ## Stop Delve in a replayed task.
	@$(GO_LONG_TEST) -run TestDelve ./tests/replay -delve "$(CURDIR)/.bin/dlv"

.PHONY: collector-test
collector-test: $(GO_TEST_NEEDS) .bin/collector.built ## Send the traces of all three languages through the OpenTelemetry Collector.
	@$(GO_LONG_TEST) -run TestATraceGoesOn ./tests/languages -collector "$(CURDIR)/.bin/collector"
