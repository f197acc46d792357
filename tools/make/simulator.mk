##@ The cluster simulator (docs/internals/simulator.md)

SIMULATOR := bin/simulator/simulator.test
FIRST_DURABLE_SEED := 1000000000001
FIRST_BROADCAST_SEED := 2000000000001
FIRST_SPECULATION_SEED := 3000000000001
# These variables have other defaults in the simulation of the servers.
SIMULATOR_SEED = $(if $(filter command line,$(origin SEED)),$(SEED),1)
SIMULATOR_SEEDS = $(if $(filter command line,$(origin SEEDS)),$(SEEDS),$(1))
# How many seeds run at a time.
PROCESSES ?= 1
# The detail of a trace, from 1 to 3, and a text that selects the failures to print.
DETAIL ?= 1
EXPLAIN ?=
# The directory in which the shrunk scenarios are saved. It is created if it is missing.
SAVE ?=
# The seed that chooses the mutants, their number, a regular expression for their names, and the most seeds for each.
SAMPLE ?= 1
MUTANTS ?= 100
ONLY ?=
TRIES ?= 200
export EXPLAIN SAVE ONLY

# An overlay may not replace files in the module cache, where Go keeps a toolchain that it has downloaded. So GOROOT is reached through a link.
.PHONY: simulator-build
simulator-build:
	@echo "==> go test -c tests/simulator, with a seeded runtime"
	@root=$$(go env GOROOT); mkdir -p bin/simulator; \
	if [[ $$root == "$$(go env GOMODCACHE)"/* ]]; then ln -sfn "$$root" bin/simulator/.goroot; root="$(CURDIR)/bin/simulator/.goroot"; fi; \
	go run ./tests/simulator/seeded/patchruntime "$$root" "$(CURDIR)/bin/simulator"; \
	GOROOT="$$root" $(FAST_GO) "$$root/bin/go" test -c -vet=off -ldflags=-w -overlay bin/simulator/overlay.json -o $(SIMULATOR) ./tests/simulator

.PHONY: cluster-simulation
cluster-simulation: simulator-build ## Run whole clusters under seeded faults: [SEED=1] [SEEDS=1000] [PROCESSES=1] [DETAIL=1] [EXPLAIN=TEXT] [SAVE=DIR].
	@$(SIMULATOR) -test.run '^TestSeeds$$' -seed='$(SIMULATOR_SEED)' -seeds='$(call SIMULATOR_SEEDS,1000)' -processes='$(PROCESSES)' -detail='$(DETAIL)' \
	  -explain "$$EXPLAIN" -save "$$SAVE"

.PHONY: cluster-simulation-durable
cluster-simulation-durable: simulator-build ## Run the seeds whose actors have the option durable: [SEEDS=2000] [PROCESSES=1] [EXPLAIN=TEXT].
	@$(SIMULATOR) -test.run '^TestSeeds$$' -seed=$(FIRST_DURABLE_SEED) -seeds='$(call SIMULATOR_SEEDS,2000)' -processes='$(PROCESSES)' -explain "$$EXPLAIN"

.PHONY: cluster-simulation-broadcast
cluster-simulation-broadcast: simulator-build ## Run the seeds in which many nodes read a value over slow links: [SEEDS=2000] [PROCESSES=1] [EXPLAIN=TEXT].
	@$(SIMULATOR) -test.run '^TestSeeds$$' -seed=$(FIRST_BROADCAST_SEED) -seeds='$(call SIMULATOR_SEEDS,2000)' -processes='$(PROCESSES)' -explain "$$EXPLAIN"

.PHONY: cluster-simulation-speculation
cluster-simulation-speculation: simulator-build ## Run the seeds whose tasks may have extra attempts: [SEEDS=2000] [PROCESSES=1] [EXPLAIN=TEXT].
	@$(SIMULATOR) -test.run '^TestSeeds$$' -seed=$(FIRST_SPECULATION_SEED) -seeds='$(call SIMULATOR_SEEDS,2000)' -processes='$(PROCESSES)' -explain "$$EXPLAIN"

.PHONY: cluster-simulation-fingerprints
cluster-simulation-fingerprints: simulator-build ## Write a hash of each seed's run to bin/simulator/fingerprints.txt: [SEED=1] [SEEDS=1000].
	@$(SIMULATOR) -test.run '^TestFingerprints$$' -seed='$(SIMULATOR_SEED)' -seeds='$(call SIMULATOR_SEEDS,1000)' \
	  -fingerprints bin/simulator/fingerprints.txt

.PHONY: cluster-simulation-reverts
cluster-simulation-reverts: simulator-build ## Check that the simulator fails without each of several safety checks.
	@root=$$(go env GOROOT); if [[ $$root == "$$(go env GOMODCACHE)"/* ]]; then root="$(CURDIR)/bin/simulator/.goroot"; fi; \
	go run ./tests/simulator/reverts bin/simulator/overlay.json env GOROOT="$$root" "$$root/bin/go" test -c -vet=off -ldflags=-w

.PHONY: cluster-simulation-mutants
cluster-simulation-mutants: simulator-build ## Measure which changed conditions the simulator notices: [SAMPLE=1] [MUTANTS=100] [ONLY=REGEXP] [SEEDS=2000] [TRIES=200].
	@root=$$(go env GOROOT); if [[ $$root == "$$(go env GOMODCACHE)"/* ]]; then root="$(CURDIR)/bin/simulator/.goroot"; fi; \
	go run ./tests/simulator/mutation/instrument nodemanager/cluster bin/simulator/overlay.json bin/simulator/mutants; \
	GOROOT="$$root" $(FAST_GO) "$$root/bin/go" test -c -vet=off -ldflags=-w -overlay bin/simulator/mutants/overlay.json \
	  -o bin/simulator/mutants.test ./tests/simulator
	@bin/simulator/mutants.test -sites bin/simulator/mutants/sites.json -sample='$(SAMPLE)' -mutants='$(MUTANTS)' -only "$$ONLY" \
	  -seed='$(SIMULATOR_SEED)' -seeds='$(call SIMULATOR_SEEDS,2000)' -tries='$(TRIES)'

.PHONY: cluster-simulation-test
cluster-simulation-test: simulator-build .bin/gotestsum.built ## Run the simulator's fixed seeds and its tests, and replay 1,000 seeds.
	@cd tests/simulator && gotestsum --format standard-verbose --junitfile $(REPORT) --raw-command -- \
	  go tool test2json -t -p github.com/mobula-dev/mobula/tests/simulator ../../$(SIMULATOR) -test.v=test2json -seeds 4000
	@$(MAKE) cluster-simulation-durable cluster-simulation-broadcast cluster-simulation-speculation SEEDS=1000
