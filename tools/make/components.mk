##@ The tests of one component (.ci/components.toml)

# These are the tests of the stage that has the target's name, and their parts for each language and environment.
TESTS = $(shell $(PYTHON) tools/stages/plan.py $@)
GO_PATHS = $(patsubst %,./%/...,$(filter-out clients/python/%,$(TESTS)))
PYTHON_PATHS = $(patsubst clients/python/%,%,$(filter clients/python/%,$(TESTS)))
LIBRARY_PATHS = $(filter tests/libraries/%,$(PYTHON_PATHS))
CLIENT_PATHS = $(filter-out tests/libraries/%,$(PYTHON_PATHS))

# run-tests runs those tests: Go's with the target $(1), and Python's with the marks $(2).
run-tests = $(MAKE) --keep-going MARKS='$(2)' $(if $(GO_PATHS),$(1) PKG='$(GO_PATHS)') \
  $(if $(CLIENT_PATHS),python-test CLIENT_TESTS='$(CLIENT_PATHS)') $(if $(LIBRARY_PATHS),libraries-test LIBRARY_TESTS='$(LIBRARY_PATHS)')

%-quick: ## Run the quick tests of a component, as in `make tune-quick`.
	@$(call run-tests,go-test,not long)

# Some long tests need most of a core, so fewer run at a time.
%-long: .bin/pixi.built ## Run the long tests of a component. Its Go tests of both tiers run under the race detector.
	@$(call run-tests,long-race-test,long) TEST_JOBS=$$((($(TEST_JOBS) + 1) / 2))

%-guides: .bin/pixi.built ## Run the examples in the guides of a component.
	@$(LONG) $(call run-tests,go-test,)

.PHONY: typescript-guides
typescript-guides: npm-test

.PHONY: manual-test
manual-test: ## Check the links, the figures and the variables of the manual, without running its examples.
	@$(MAKE) go-test PKG='./tests/docs -skip "^(TestWhatTheDocumentsShowWorks|TestTheGuidesToGoPrintWhatTheyShow)$$$$"'

##@ Further long tests

# The first seed of a target that has seeds, and their number.
SEED ?= 1
SEEDS ?= 500
# The commits whose clusters `make upgrade-test` upgrades. The first release has no clusters, and CI upgrades the last.
UPGRADE_FROM ?= $(filter-out $(firstword $(RELEASE_COMMITS)) $(lastword $(RELEASE_COMMITS)),$(RELEASE_COMMITS))
# The commits that store the states of actors, which are those from the sixth release, 0.4.0, on.
UPGRADE_STATES_FROM ?= $(wordlist 6,$(words $(RELEASE_COMMITS)),$(RELEASE_COMMITS))

# The quick stages run the tests of a single node on an embedded node. This target adds the cluster's components to it.
.PHONY: long-race-test
long-race-test: $(GO_TEST_NEEDS) ## Run the quick and the long Go tests of PKG under the race detector.
	@MOBULA_TEST_WITH_CLUSTER=1 $(GO_LONG_TEST) -race $(PKG)

.PHONY: simulation
simulation: .bin/gotestsum.built ## Simulate SEEDS control planes with faults, from SEED on.
	@$(GO_LONG_TEST) -timeout 0 -run TestSimulation ./controlplane/replica -seed $(SEED) -seeds $(SEEDS)

.PHONY: scenarios
scenarios: python typescript ## Run the failure scenarios, and write clients/python/tests/scenarios/README.md.
	@cd clients/python && $(ALONE) $(WITH_BINARY) "$(CURDIR)/.venv/bin/python" -m tests.scenarios.report

.PHONY: hosts-test
hosts-test: python typescript .venv-libraries/built .bin/pixi.built ## Run the tests on separate hosts, with their own disks, names and networks. It needs root.
	@$(call pytest-in,.venv-libraries) -n 2 -m long $(PYTHON_PATHS)

.PHONY: upgrade-test
upgrade-test: python typescript ## Restart the clusters of earlier releases, and all that they have stored, with the current program. It needs the git history.
	@for commit in $(UPGRADE_FROM); do echo "==> upgrade from $$commit"; ($(call upgrade-from,$$commit) tests/upgrade/test_upgrade.py); done
	@for commit in $(UPGRADE_STATES_FROM); do echo "==> keep the data of $$commit"; ($(call upgrade-from,$$commit) tests/upgrade/test_stored_data.py); done
	@echo "==> upgrade an actor whose checkpoints 0.3.0 has not stored"
	@$(call upgrade-from,$(word 5,$(RELEASE_COMMITS))) tests/upgrade/test_unstored_checkpoints.py
	@echo "==> upgrade a standalone node of the first release"
	@$(call upgrade-from,$(firstword $(RELEASE_COMMITS))) tests/upgrade -k test_a_standalone_node

.PHONY: storage-test
storage-test: python .venv-storage/built .bin/minio.built .bin/azurite.built .bin/fake-gcs-server.built ## Run the contract of the storage layer on S3, s3fs, Azure and GCS, with faults. It needs micromamba.
	@$(call pytest-in,.venv-storage) -m long $(PYTHON_PATHS)

.PHONY: typescript-extended
typescript-extended: ## Run typescript-test with its long tests.
	@$(LONG) $(MAKE) typescript-test

.PHONY: typescript-long
typescript-long: ## Run npm-test with its long tests, which install the package from git, beside other versions and in Next.js.
	@$(LONG) $(MAKE) npm-test

.PHONY: dashboard-extended
dashboard-extended: ## Run dashboard-test with its long tests, such as a job with a million tasks.
	@$(LONG) $(MAKE) dashboard-test

.PHONY: deploy-test
deploy-test: build .bin/gotestsum.built .bin/deploy.built ## Check the systemd units and the Prometheus rules with those systems' tools. It needs Debian.
	@$(GO_LONG_TEST) ./tests/deploy -tools "$(CURDIR)/.bin/deploy"

.PHONY: release-test
release-test: release .venv/dependencies ## Build a release, inspect its packages, and install those for this machine outside the checkout.
	@cd tools/release && "$(CURDIR)/.venv/bin/python" $(PYTEST) -rs -p no:asyncio
