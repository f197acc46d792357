##@ Stages of `make slow`

# A target that can be divided runs only part SHARD, from 1, of SHARDS parts. A stage with `shards` sets both.
SHARD ?= 1
SHARDS ?= 1
# How long each fuzz target runs.
FUZZ_TIME ?= 20s
# The first seed and the number of seeds of `make simulation`. A seed takes a little more than a second of CPU time.
SEED ?= 1
SEEDS ?= 500
# The first seed and the number of seeds of `make random-types`.
TYPE_SEED ?= 2
TYPE_SEEDS ?= 10
# The number of seeds with which it compares remote calls of Go with local calls.
LOCAL_SEEDS ?= 100
# The first seed and the number of seeds of `make random-programs`, and further flags, such as --clusters 2 or --without partition.
PROGRAM_SEED ?= 1
PROGRAM_SEEDS ?= 100
PROGRAM_FLAGS ?=
# How long `make search-test` keeps its service under load.
LOAD_SECONDS ?= 600
# How long `make churn-test` runs its job. Below 15 minutes, it does not check whether the cluster stays level.
CHURN_MINUTES ?= 60
# The commits whose clusters `make upgrade-test` upgrades. The first release has no clusters, and CI upgrades the last.
UPGRADE_FROM ?= $(filter-out $(firstword $(RELEASE_COMMITS)) $(lastword $(RELEASE_COMMITS)),$(RELEASE_COMMITS))

# The Python tests of both tiers that neither run another tool nor are heavy. They are repeated in other configurations.
LIGHT := not $(HEAVY) and not $(IN_CI)
SHORT_CORE := -m '$(LIGHT)' $(CORE_ONLY)

LONG_integration := -E '/mobula/tests/integration'
LONG_servers := -E '/mobula/(tests/servers|controlplane|cmd)'
LONG_node := -E '/mobula/nodemanager'
LONG_clients := -E '/mobula/(clients|codegen|examples|tests/languages)'
LONG_other := -vE '/mobula/(tests/(integration|servers|languages)|controlplane|cmd|nodemanager|clients|codegen|examples)'

# The quick stages run the tests of a single node on an embedded node. These stages add the cluster's components to it.
go-long-%: export MOBULA_TEST_WITH_CLUSTER = 1
go-long-%: $(GO_TEST_NEEDS) ## Run the quick and the long Go tests under the race detector. % is integration, servers, node, clients or other.
	@$(GO_LONG_TEST) -race $$(go list $(PKG) | grep $(or $(LONG_$*),$(error there is no target $@)))

.PHONY: many-jobs
many-jobs: $(GO_TEST_NEEDS) ## Run 5,000 jobs on two nodes, and measure what they leave behind.
	@$(GO_LONG_TEST) ./tests/manyjobs -jobs 5000

.PHONY: simulation
simulation: .bin/gotestsum.built ## Simulate SEEDS control planes with faults, from SEED on. Each further SHARD has the next seeds.
	@$(GO_LONG_TEST) -timeout 0 -run TestSimulation ./controlplane/replica \
	  -seed $$(($(SEED) + ($(SHARD) - 1) * $(SEEDS))) -seeds $(SEEDS)

.PHONY: random-types
random-types: $(GO_TEST_NEEDS) ## Send random types between the languages, with TYPE_SEEDS seeds from TYPE_SEED on. Each further SHARD has the next seeds.
	@$(GO_LONG_TEST) -timeout 0 -run TestTheDeclaredTypeArrives ./tests/languages \
	  -seed $$(($(TYPE_SEED) + ($(SHARD) - 1) * $(TYPE_SEEDS))) -seeds $(TYPE_SEEDS)
	@$(GO_LONG_TEST) -timeout 0 -run TestARemoteCallEqualsTheLocalCall ./tests/languages \
	  -seed $$(($(TYPE_SEED) + ($(SHARD) - 1) * $(LOCAL_SEEDS))) -local-seeds $(LOCAL_SEEDS)

.PHONY: library-types
library-types: $(GO_TEST_NEEDS) ## Send the types of Kubernetes, gonum and decimal.js between the languages. It downloads them.
	@npm install --prefix .bin/library-types --no-save --ignore-scripts --no-audit --no-fund --loglevel=error decimal.js@10.6.0
	@$(GO_LONG_TEST) -tags libraries -run TestTypesOfRealLibrariesArrive ./tests/languages

.PHONY: fuzz
fuzz: ## Run each fuzz target for FUZZ_TIME.
	@$(ALONE) $(FAST_LINK) tools/fuzz.sh $(FUZZ_TIME) $(SHARD) $(SHARDS)

.PHONY: scenarios
scenarios: python typescript ## Run the failure scenarios, and write clients/python/tests/scenarios/README.md.
	@cd clients/python && $(ALONE) $(WITH_BINARY) ../../.venv/bin/python -m tests.scenarios.report

.PHONY: random-programs
random-programs: python ## Run PROGRAM_SEEDS random programs from PROGRAM_SEED on, while nodes are killed, paused, drained and partitioned.
	@cd clients/python && $(ALONE) $(WITH_BINARY) ../../.venv/bin/python -m tests.random_programs $(PROGRAM_SEED) $(PROGRAM_SEEDS) $(PROGRAM_FLAGS)

.PHONY: hosts-programs
hosts-programs: python ## Run random programs on separate hosts, with pulled cables, power cuts and delay. It needs root.
	@if ((EUID)); then tools/skip.sh hosts "separate hosts need root"; else $(MAKE) random-programs PROGRAM_FLAGS='--hosts $(PROGRAM_FLAGS)'; fi

.PHONY: hosts-test
hosts-test: python typescript .venv-libraries/built .bin/pixi.built ## Run the tests on separate hosts, with their own disks, names and networks. It needs root.
	@$(call pytest-in,.venv-libraries) -n $(TEST_JOBS) -m '$(HEAVY)' tests/hosts --ignore tests/hosts/test_long_jobs.py \
	  --ignore tests/hosts/test_ledger.py

.PHONY: long-jobs-test
long-jobs-test: python .venv-libraries/built ## Run submissions on three servers, with partitions and power cuts. It needs root.
	@$(call pytest-in,.venv-libraries) -m '$(HEAVY)' tests/hosts/test_long_jobs.py

.PHONY: ledger-test
ledger-test: python ## Check the history of examples/ledger through 50 kills, partitions and power cuts. It needs root.
	@$(call pytest-in,.venv) -m '$(HEAVY)' tests/hosts/test_ledger.py

.PHONY: upgrade-test
upgrade-test: python ## Restart the clusters of the releases before the previous one with the current program. It needs the git history.
	@for commit in $(UPGRADE_FROM); do echo "==> upgrade from $$commit"; ($(call upgrade-from,$$commit) tests/cluster/test_upgrade.py); done
	@echo "==> upgrade a standalone node of the first release"
	@$(call upgrade-from,$(firstword $(RELEASE_COMMITS))) tests/cluster/test_upgrade.py -k test_a_standalone_node

.PHONY: debugger-test
debugger-test: python .bin/gotestsum.built .bin/dlv.built ## Stop Delve in a replayed task, and run the long tests of breakpoints. It needs micromamba.
	@$(GO_LONG_TEST) -run TestDelve ./tests/replay -delve "$(CURDIR)/.bin/dlv"
	@$(call pytest-in,.venv) -m '$(HEAVY)' tests/observability/test_breakpoints.py

.PHONY: collector-test
collector-test: $(GO_TEST_NEEDS) .bin/collector.built ## Send the traces of all three languages through the OpenTelemetry Collector.
	@$(GO_LONG_TEST) -run TestATraceGoesOn ./tests/languages -collector "$(CURDIR)/.bin/collector"

.PHONY: remote-test
remote-test: remote-test-python-plain remote-test-python-cut remote-test-go remote-test-typescript ## Run the tests of all three languages with remote drivers.

.PHONY: cutproxy
cutproxy:
	@go build -o bin/cutproxy ./tests/framework/cutproxy/cmd/cutproxy

NETWORK_plain := ''
NETWORK_cut := '$(CURDIR)/bin/cutproxy -cut-every 300ms -cut-bytes 8000000 -delay 1ms'

remote-test-python-%: python typescript cutproxy ## Run the Python tests with remote drivers. % is plain, or cut for a connection that is cut and delayed.
	@$(call pytest-in,.venv,PYTHONPATH=tests/remote) -p through_gateway --network=$(or $(NETWORK_$*),$(error there is no target $@)) \
	  $(PARALLEL) $(SHORT_CORE)

.PHONY: remote-test-go
remote-test-go: $(GO_TEST_NEEDS) ## Run the Go tests in both ways. tests/integration/testdata/not-remote.txt lists the tests that are left out.
	@for network in plain cut; do \
	  echo "==> go test: through the gateway, $$network"; \
	  skip=$$(awk '/^Test/ { print $$1 }' tests/integration/testdata/not-remote.txt | paste -sd'|'); \
	  $(WITH_BINARY) MOBULA_TEST_REMOTE=$$network $(GO_TEST) -tags remote -skip "^($$skip)$$" ./tests/integration; \
	done

.PHONY: remote-test-typescript
remote-test-typescript: python typescript go-actors cutproxy ## Do the same for TypeScript. test/remote-suite.ts lists the tests that are left out.
	@cd clients/typescript && node_modules/.bin/tsc --noCheck && for network in plain cut; do \
	  $(LONG) $(NODE_TEST) $(NODE_OFFLINE) node build/test/remote-suite.js $$network; \
	done

.PHONY: portable-test
portable-test: $(addprefix portable-test-,python libraries go typescript) macos-check ## Run the tests of all three languages on the back end for macOS, without Linux's own features.

PORTABLE_BINARY = "$(CURDIR)/bin/portable/mobula"
WITHOUT_LINUX = MOBULA_BINARY=$(PORTABLE_BINARY) "$(CURDIR)/tests/portable/without_linux.py"
portable-pytest = $(call pytest-in,$(1),$(NODE_OFFLINE) PYTHONPATH="tests/portable$(2)" $(WITHOUT_LINUX)) -p on_portable $(PARALLEL)

.PHONY: portable-test-python
portable-test-python: python typescript portable-build ## Run the Python tests in that way. not_portable.py lists the tests that are left out.
	@$(call portable-pytest,.venv) $(SHORT_CORE) --shard $(SHARD)/$(SHARDS)

.PHONY: portable-test-libraries
portable-test-libraries: python .venv-libraries/built portable-build ## Do the same for some tests of each library.
	@$(call portable-pytest,.venv-libraries,:$(CURDIR)/clients/python/tests/portable/site) -m 'not $(HEAVY)' \
	  $(addprefix tests/libraries/,data/test_data_running.py serve/test_serve_http.py \
	  $(foreach library,rl train tune,$(library)/test_$(library)_acceptance.py))

.PHONY: portable-test-go
portable-test-go: $(GO_TEST_NEEDS) portable-build ## Do the same for Go. tests/integration/testdata/not-portable.txt lists the tests that are left out.
	@skip=$$(awk '/^Test/ { print "^" $$1 "$$" }' tests/integration/testdata/not-portable.txt | paste -sd'|'); \
	$(subst gotestsum,MOBULA_TEST_BINARY=$(PORTABLE_BINARY) $(WITHOUT_LINUX) gotestsum,$(GO_TEST)) -skip "$$skip" \
	  ./tests/integration ./clients/go/mobula ./internal/segment ./internal/wire ./nodemanager/system/workerpool

.PHONY: portable-test-typescript
portable-test-typescript: python typescript portable-build ## Do the same for TypeScript.
	@go build -tags portable -ldflags='-s -w' -o clients/typescript/build/actors ./examples/actors
	@$(LONG) $(NODE_TEST) $(NODE_OFFLINE) $(WITHOUT_LINUX) npm --prefix clients/typescript run --silent test

.PHONY: macos-check
macos-check: python ## Vet the Go code, and check the types of the Python client, as they are on macOS.
	@GOOS=darwin GOARCH=arm64 $(FAST_GO) go vet ./...
	@cd clients/python && ../../.venv/bin/mypy --platform darwin --cache-dir ../../.bin/mypy-darwin

.PHONY: kubernetes-test
kubernetes-test: override IMAGE := mobula:dev
kubernetes-test: image ## Run the image on a real Kubernetes with KubeRay, in namespaces of its own. It needs root and micromamba.
	@cd tests/kubernetes && ../../.venv/bin/python -m harness run ../../.venv/bin/python $(PYTEST) -k 'not ten_upgrades'

.PHONY: kubernetes-upgrades-test
kubernetes-upgrades-test: override IMAGE := mobula:dev
kubernetes-upgrades-test: image ## Upgrade a RayService ten times under load, on that Kubernetes.
	@cd tests/kubernetes && ../../.venv/bin/python -m harness run ../../.venv/bin/python $(PYTEST) -k ten_upgrades

.PHONY: slurm-test
slurm-test: python .bin/slurm.built ## Run batch scripts on a real Slurm with two nodes, in namespaces of its own. It needs root and Debian.
	@.venv/bin/python $(PYTEST) -c clients/python/pyproject.toml tests/slurm

.PHONY: deploy-test
deploy-test: build .bin/gotestsum.built .bin/deploy.built ## Check the systemd units and the Prometheus rules with those systems' tools. It needs Debian.
	@$(GO_LONG_TEST) ./tests/deploy -tools "$(CURDIR)/.bin/deploy"

.PHONY: postgres-test
postgres-test: .bin/gotestsum.built .bin/postgres.built ## Test examples/postgres on two nodes, with Debian's PostgreSQL server. It needs Debian.
	@cd examples/postgres && go mod tidy -diff && go tool mobula-gen check ./... && go vet -tags postgres .
	@cd examples/postgres && $(GO_LONG_TEST) -tags postgres . -unpacked "$(CURDIR)/.bin/postgres"

.PHONY: gvisor-test
gvisor-test: python typescript .bin/gvisor.built ## Run programs under gVisor. It needs root and Debian.
	@$(call pytest-in,.venv,PATH="$(CURDIR)/.bin/gvisor/usr/bin:$$PATH") -m '$(HEAVY)' tests/gvisor/test_gvisor.py

.PHONY: cgroup2-test
cgroup2-test: .bin/vm.built ## Test control groups of version 2 in a virtual machine with Debian's kernel. It needs Debian on x86-64.
	@echo "==> go test in a virtual machine: control groups of version 2"
	@tests/greedy/vm.sh .bin/vm

# Each of the older interpreters also covers one variation of the client, which saves three runs of the suite.
# The tests that a variation leaves out then run without it, so that every interpreter runs every test.
VARIATION_3.11 = MOBULA_PURE_PYTHON=1 $(PYTEST)
VARIATION_3.12 = PYTHONPATH=tests/remote $(PYTEST) -p through_gateway --network=$(NETWORK_plain)
VARIATION_3.13 = PYTHONPATH=tests/remote $(PYTEST) -p through_gateway --network=$(NETWORK_cut)
LEFT_OUT_3.11 = $(PYTEST) -m '$(IN_CI)'
LEFT_OUT_3.12 = PYTHONPATH=tests/remote $(PYTEST) -p through_gateway --not-remote -m 'not $(HEAVY)'
LEFT_OUT_3.13 = $(LEFT_OUT_3.12)
conda-pytest = $(FAST_LINK) tools/conda-test.sh suite $*

conda-suite-%: python typescript cutproxy ## Run the Python tests on conda-forge's Python %: 3.11 without the C extension, 3.12 with remote drivers, 3.13 with their connections cut, 3.14 or 3.15.
	@$(if $(VARIATION_$*),$(conda-pytest) $(VARIATION_$*) $(PARALLEL) $(SHORT_CORE))
	@$(conda-pytest) $(or $(LEFT_OUT_$*),$(PYTEST) -m 'not $(HEAVY)') $(PARALLEL) $(CORE_ONLY)

.PHONY: debian-python-test
debian-python-test: python typescript .venv-debian/built ## Run the Python tests on Debian's Python, which the image has. It needs Debian.
	@$(call pytest-in,.venv-debian,$(NODE_OFFLINE)) $(PARALLEL) $(SHORT_CORE)

.PHONY: pure-python-test
pure-python-test: python typescript ## Run the Python tests without the C extension.
	@$(call pytest-in,.venv,$(NODE_OFFLINE) MOBULA_PURE_PYTHON=1) $(PARALLEL) $(SHORT_CORE)

.PHONY: sanitizer-test
sanitizer-test: python ## Run the tests of the C extension under AddressSanitizer. It needs gcc.
	@$(WITH_BINARY) tools/sanitizer-test.sh $(PYTEST) $(PARALLEL) -m '$(LIGHT)' \
	  $(patsubst %,tests/session/test_%.py,fast fast_scalars wire poller session deferred_output batching) \
	  tests/objects/test_msgpack.py tests/calls/test_actor_calls.py \
	  $(patsubst %,tests/conformance/test_%.py,tasks actors refs get_wait generators)

.PHONY: dependencies-test
dependencies-test: python ## Test the wheel with the lowest and the newest allowed version of every dependency.
	@$(call pytest-in,.venv) -m '$(HEAVY)' tests/installed

.PHONY: python-extended
python-extended: python typescript ## Run the long tests of the Python client that are not heavy, except those that CI runs.
	@$(call pytest-in,.venv) $(PARALLEL) -m 'long and $(LIGHT)'
	@$(call pytest-in,.venv) -m 'long and $(LIGHT)' tests/installed

.PHONY: libraries-extended
libraries-extended: python .venv-libraries/built .bin/minio.built ## Run the long tests of the libraries that are not heavy.
	@$(call pytest-in,.venv-libraries) $(PARALLEL) -m 'long and $(LIGHT)' tests/libraries

.PHONY: python-long
python-long: python typescript ## Run the heavy tests of the Python client that have no stage of their own.
	@$(call pytest-in,.venv) -m '$(HEAVY)' $(CORE_ONLY) $(addprefix --ignore tests/,hosts llm_frameworks oracles ray_clients search_service switch gvisor random_programs \
	  observability/test_breakpoints.py cluster/test_upgrade.py endurance/test_churn.py endurance/test_node_limits.py)

.PHONY: limits-test
limits-test: python ## Keep 5 GB of small values in a store of 1 GB, start 530 actors, and use 70,000 different demands.
	@$(call pytest-in,.venv) -m '$(HEAVY)' tests/endurance/test_node_limits.py

.PHONY: soak-test
soak-test: python ## Check what thousands of rounds of mixed work leave behind.
	@$(call pytest-in,.venv,MOBULA_SOAK=2000) tests/endurance/test_soak.py

.PHONY: churn-test
churn-test: python ## Check that memory, records and the Raft log stay level while a job loses a node every two minutes, for CHURN_MINUTES.
	@$(call pytest-in,.venv,MOBULA_CHURN_MINUTES=$(CHURN_MINUTES)) -s -m '$(HEAVY)' tests/endurance/test_churn.py

.PHONY: search-test
search-test: search-example ## Keep examples/search under load while each node is drained, killed and restarted. LOAD_SECONDS says for how long.
	@$(call pytest-in,.venv-libraries,MOBULA_LOAD_SECONDS=$(LOAD_SECONDS)) -s -m '$(HEAVY)' tests/search_service

.PHONY: hypothesis-test
hypothesis-test: python ## Run the property tests of the Python client with new random examples.
	@$(call pytest-in,.venv) $(PARALLEL) -m hypothesis --hypothesis-profile=random $(CORE_ONLY)

libraries-long-%: python .venv-libraries/built .bin/minio.built ## Run the heavy tests of a library. % is data, train, tune, serve, elastic, rl, bridge, frameworks or ray_api.
	@$(call pytest-in,.venv-libraries) -m '$(HEAVY)' tests/libraries/$* -k 'not test_library_works' --shard $(SHARD)/$(SHARDS)

.PHONY: storage-test
storage-test: python .venv-storage/built .bin/minio.built .bin/azurite.built .bin/fake-gcs-server.built ## Run the contract of the storage layer on S3, s3fs, Azure and GCS, with faults. It needs micromamba.
	@$(call pytest-in,.venv-storage) -m '$(HEAVY)' tests/libraries/storage

.PHONY: database-test
database-test: python .venv-sources/built .bin/initdb.built .bin/mysqld.built ## Read and write PostgreSQL and MySQL with Data. It needs micromamba.
	@$(call pytest-in,.venv-sources) -m '$(HEAVY)' tests/libraries/sources/test_databases.py

.PHONY: table-formats-test
table-formats-test: python .venv-sources/built .bin/minio.built ## Test Data with Delta Lake, Iceberg, Lance and WebDataset.
	@$(call pytest-in,.venv-sources) -m '$(HEAVY)' tests/libraries/sources/test_table_*.py

TORCH_TESTS := libraries/test_torch_versions.py libraries/test_torch_tensors.py libraries/train/test_train_torch.py

torch-test-%: python ## Run Train, the collectives and the tests of tensors on the version % of torch.
	@$(MAKE) .venv-torch-$*/built
	@$(call pytest-in,.venv-torch-$*) -m 'not $(HEAVY)' $(addprefix tests/,$(TORCH_TESTS))

bridge-test-%: python .venv-libraries/built ## Run Ray's own libraries, in the releases that start with %, such as 2.5 or 2.61.
	@$(call pytest-in,.venv-libraries) -m '$(HEAVY)' tests/libraries/bridge -k 'test_library_works and $*'

.PHONY: switch-test
switch-test: python ## Install and remove mobula-ray beside Ray in every order, with pip and uv. It needs the git history.
	@$(call pytest-in,.venv) -m '$(HEAVY)' tests/switch --ignore tests/switch/test_packages.py

.PHONY: switch-packages-test
switch-packages-test: python ## Run packages from PyPI with mobula-ray beside the Ray that they require.
	@$(call pytest-in,.venv) -m '$(HEAVY)' tests/switch/test_packages.py

.PHONY: third-party-test
third-party-test: python ## Run packages from PyPI that are written for Ray.
	@$(call pytest-in,.venv,MOBULA_THIRD_PARTY=1) tests/third_party/test_third_party.py

.PHONY: third-party-torch-test
third-party-torch-test: python ## Run those of them that need torch.
	@$(call pytest-in,.venv,MOBULA_THIRD_PARTY=all) tests/third_party/test_third_party.py \
	  -k "$$(grep -lx '# big' tests/third_party/programs/*.py | xargs basename -s .py | xargs | sed 's/ / or /g')"

llm-test-%: python ## Start a framework for language models on two nodes with declared GPUs. % is vllm, verl, openrlhf, xenna or ray.
	@$(call pytest-in,.venv) -m '$(HEAVY)' tests/llm_frameworks -k test_$*_

.PHONY: oracles-test
oracles-test: python $(RAY_NEEDS) ## Compare random programs with real Ray, and forked workers with fresh interpreters. ORACLE_SEED=N repeats a run.
	@$(call pytest-in,.venv,MOBULA_RAY_PYTHON=$(PYTHON_WITH_RAY)) -m '$(HEAVY)' tests/oracles

.PHONY: ray-clients-test
ray-clients-test: python $(RAY_NEEDS) ## Drive a node's HTTP port with Ray's own clients. RAY_PYTHON=PATH uses an installed Ray.
	@$(call pytest-in,.venv,MOBULA_RAY_PYTHON=$(PYTHON_WITH_RAY)) -m '$(HEAVY)' tests/ray_clients

.PHONY: ray-conformance
ray-conformance: $(RAY_NEEDS) ## Run the conformance suite on real Ray.
	@CONFORMANCE_BACKEND=ray $(PYTHON_WITH_RAY) $(PYTEST) -c /dev/null --rootdir clients/python --timeout 300 \
	  clients/python/tests/conformance --shard $(SHARD)/$(SHARDS)

.PHONY: typescript-extended
typescript-extended: ## Run typescript-test with its long tests.
	@$(LONG) $(MAKE) typescript-test

node-test-%: python typescript go-actors ## Run the quick tests of the TypeScript client on conda-forge's Node.js %. It needs micromamba.
	@tools/cached.sh node-$* '' 'micromamba create --quiet --yes --prefix "$$PREFIX/node-$*" --channel conda-forge nodejs=$*'
	@export PATH="$(CURDIR)/.bin/node-$*/bin:$$PATH"; echo "==> node --test: $$(node --version)"; \
	$(NODE_TEST) $(NODE_OFFLINE) npm --prefix clients/typescript run --silent test

.PHONY: typescript-long
typescript-long: ## Run npm-test with its long tests, which install the package from git, beside other versions and in Next.js.
	@$(LONG) $(MAKE) npm-test

.PHONY: dashboard-long
dashboard-long: ## Run dashboard-test with its long tests, such as a job with a million tasks.
	@$(LONG) $(MAKE) dashboard-test

.PHONY: release-test
release-test: release .venv/dependencies ## Build a release, inspect its packages, and install those for this machine outside the checkout.
	@cd tools/release && ../../.venv/bin/python $(PYTEST) -rs -p no:asyncio

.PHONY: cross-build
cross-build: ## Build all Go packages for linux/arm64 and for macOS.
	@GOOS=linux GOARCH=arm64 $(FAST_GO) go build ./...
	@GOOS=darwin $(FAST_GO) go build ./...
