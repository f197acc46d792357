##@ Searches for unknown faults

# How long `make search` runs, and how many seconds of that time each search gets.
SEARCH_MINUTES = $(or $(MINUTES),60)
SHARE ?= 60
# Further flags of `make random-programs`, such as --clusters 2 or --without partition.
PROGRAM_FLAGS ?=
# How long each fuzz target runs.
FUZZ_TIME ?= 20s

.PHONY: search
search: ## Divide MINUTES=60 among all searches, or among those of STAGES='search-NAME ...'.
	@[[ '$(SEARCH_MINUTES)' =~ ^[1-9][0-9]*$$ ]] || { echo "MINUTES must be a whole number from 1 on" >&2; exit 2; }
	@searches=$$($(PYTHON) tools/stages/run.py --list $(or $(STAGES),search) | wc -l); \
	SHARE=$$((60 * $(SEARCH_MINUTES) / searches)) $(PYTHON) tools/stages/run.py $(or $(STAGES),search)

# These are the arguments of make for one round of each search.
# The round of churn needs 15 minutes to show whether the cluster stays level.
ROUND_simulation = simulation SEED=$$seed SEEDS=50
ROUND_cluster = cluster-simulation SEED=$$seed SEEDS=2000 PROCESSES=2
ROUND_durable = cluster-simulation SEED=$$(($(FIRST_DURABLE_SEED) + seed)) SEEDS=2000 PROCESSES=2
ROUND_broadcast = cluster-simulation SEED=$$(($(FIRST_BROADCAST_SEED) + seed)) SEEDS=1000 PROCESSES=2
ROUND_speculation = cluster-simulation SEED=$$(($(FIRST_SPECULATION_SEED) + seed)) SEEDS=1000 PROCESSES=2
ROUND_types = random-types SEED=$$seed SEEDS=1
ROUND_rapid = rapid-test SEED=$$seed
ROUND_hypothesis = hypothesis-test SEED=$$seed
ROUND_stress = stress COUNT=1 TEST=$$($(PYTHON) tools/stages/run.py --list quick | grep -o '^[a-z]*-quick' | shuf -n 1)
ROUND_fuzz = fuzz SEED=$$seed SEEDS=3
ROUND_programs = random-programs SEED=$$seed SEEDS=10
ROUND_hosts = hosts-programs SEED=$$seed SEEDS=5
ROUND_workers = forked-workers-test SEED=$$seed
ROUND_jobs = many-jobs
ROUND_soak = soak-test
ROUND_churn = churn-test SHARE=$$(($(SHARE) > 900 ? $(SHARE) : 900))
ROUND_serve = serve-load-test SHARE=$(SHARE)
ROUND_service = service-load-test SHARE=$(SHARE)

search-%: ## Run rounds of the search % with new seeds, until one fails or SHARE seconds have passed.
	@$(if $(ROUND_$*),,$(error there is no search $*))
	@until seed=$$((RANDOM << 15 | RANDOM | 1)); round="$(ROUND_$*)"; echo "==> make $$round"; \
	  $(MAKE) $$round || { echo "This round has failed: make $$round$(if $(PROGRAM_FLAGS), PROGRAM_FLAGS='$(PROGRAM_FLAGS)')"; exit 1; }; ((SECONDS >= $(SHARE))); do :; done

.PHONY: random-types
random-types: SEEDS = 10
random-types: $(GO_TEST_NEEDS) ## Send random types between the languages, with SEEDS seeds from SEED on, and compare remote with local calls.
	@$(GO_LONG_TEST) -timeout 0 -run TestTheDeclaredTypeArrives ./tests/languages -seed $(SEED) -seeds $(SEEDS)
	@$(GO_LONG_TEST) -timeout 0 -run TestARemoteCallEqualsTheLocalCall ./tests/languages -seed $(SEED) -local-seeds $$((10 * $(SEEDS)))

.PHONY: rapid-test
rapid-test: ## Run the quick tests of the Go packages that have property tests, with the examples of SEED.
	@RAPID_SEED=$(SEED) $(MAKE) go-test PKG="$$(git grep -l pgregory.net/rapid -- '*_test.go' | sed 's|[^/]*$$||; s|^|./|' | sort -u | xargs)"

.PHONY: hypothesis-test
hypothesis-test: python ## Run the property tests of the Python client, with the examples of SEED.
	@$(call pytest-in,.venv) $(PARALLEL) -m hypothesis --hypothesis-profile=random --hypothesis-seed=$(SEED)

.PHONY: fuzz
fuzz: ## Run SEEDS fuzz targets for FUZZ_TIME each, from the one with the number SEED on. By default, it runs all.
	@$(ALONE) $(FAST_LINK) tests/search/fuzz.sh $(FUZZ_TIME) $(SEED) $(SEEDS)

.PHONY: random-programs
random-programs: SEEDS = 100
random-programs: python ## Run SEEDS random programs from SEED on, while nodes are killed, paused, drained and partitioned.
	@cd clients/python/tests && $(ALONE) $(WITH_BINARY) "$(CURDIR)/.venv/bin/python" -m search.run_random_programs $(SEED) $(SEEDS) $(PROGRAM_FLAGS)

.PHONY: hosts-programs
hosts-programs: python ## Run random programs on separate hosts, with pulled cables, power cuts and delay. It needs root.
	@if ((EUID)); then tools/skip.sh hosts "separate hosts need root"; else $(MAKE) random-programs PROGRAM_FLAGS='--hosts $(PROGRAM_FLAGS)'; fi

.PHONY: forked-workers-test
forked-workers-test: python ## Compare forked workers with fresh interpreters, on random functions from SEED on.
	@$(call pytest-in,.venv,SEED=$(SEED)) tests/search/test_forked_workers.py

.PHONY: many-jobs
many-jobs: $(GO_TEST_NEEDS) ## Run 5,000 jobs on two nodes, and measure what they leave behind.
	@$(GO_LONG_TEST) ./tests/search/manyjobs -jobs 5000

.PHONY: soak-test
soak-test: python ## Check what thousands of rounds of mixed work leave behind.
	@$(call pytest-in,.venv,MOBULA_SOAK=2000) tests/endurance/test_soak.py

.PHONY: churn-test
churn-test: python ## Check that a cluster stays level while a job loses a node every two minutes, for SHARE seconds.
	@$(call pytest-in,.venv,MOBULA_CHURN_MINUTES=$$((($(SHARE) + 59) / 60))) -s tests/search/test_churn.py

.PHONY: serve-load-test
serve-load-test: python .venv-libraries/built ## Kill and update Serve's replicas under full load, for SHARE seconds.
	@$(call pytest-in,.venv-libraries,MOBULA_SERVE_SOAK=$(SHARE)) -s tests/search/libraries/serve

.PHONY: service-load-test
service-load-test: search-example ## Keep examples/search under load for SHARE seconds, while each node is drained, killed and restarted.
	@$(call pytest-in,.venv-libraries,MOBULA_LOAD_SECONDS=$(SHARE)) -s tests/search/libraries/test_search_under_load.py
