##@ Benchmarks

# Flags of a benchmark, and a file for its results.
BENCH_FLAGS ?=
BENCH_JSON ?=

.PHONY: bench
bench: build ## Run the benchmark; BENCH_JSON=file also writes its results there.
	@echo "==> tests/bench"
	@go run ./tests/bench -mobula bin/mobula $(if $(BENCH_JSON),-json $(BENCH_JSON)) $(BENCH_FLAGS)

.PHONY: bench-ai
bench-ai: python .venv-libraries/built ## Measure tensors, torch workers and other work of AI programs, beside peers. It also takes BENCH_JSON.
	@echo "==> tests/bench/ai"
	@.venv-libraries/bin/python tests/bench/ai/run.py $(if $(BENCH_JSON),--json $(BENCH_JSON)) $(BENCH_FLAGS)

.PHONY: bench-autoscaler
bench-autoscaler: python ## Measure the time from new demand to a task on a new local node, and the time of a decision.
	@echo "==> tests/bench/autoscaler.py"
	@.venv/bin/python tests/bench/autoscaler.py $(BENCH_FLAGS)
	@echo "==> a decision over 1,000 nodes and 100,000 pending tasks; the goal is 100 ms"
	@go test -run '^$$' -bench Decide ./services/autoscaler/decision

.PHONY: bench-dashboard
bench-dashboard: python ## Measure the CPU time and the memory that an open page of the dashboard costs its node.
	@echo "==> tests/bench/dashboard.py"
	@.venv/bin/python tests/bench/dashboard.py $(BENCH_FLAGS)

.PHONY: bench-embedding
bench-embedding: python ## Embed 5,000 texts from a cold start with Data, Ray Data, Daft and a plain loop.
	@echo "==> tests/bench/libraries/embedding.py"
	@.venv/bin/python tests/bench/libraries/embedding.py $(BENCH_FLAGS)

.PHONY: bench-latency
bench-latency: python ## Measure how busy a node stays when its tasks come over a slow network. It needs root.
	@echo "==> tests/bench/latency.py"
	@PYTHONPATH=clients/python/tests .venv/bin/python tests/bench/latency.py $(BENCH_FLAGS)

.PHONY: bench-libraries
bench-libraries: python .venv-libraries/built ## Run the benchmark of the libraries beside their peers, which are installed into .venv-ray-libraries.
	@echo "==> tests/bench/libraries"
	@.venv-libraries/bin/python tests/bench/libraries/run.py $(BENCH_FLAGS)

.PHONY: bench-polling
bench-polling: python ## Measure what busy polling gains on an idle machine, and what it costs on a busy machine.
	@echo "==> tests/bench/polling.py"
	@.venv/bin/python tests/bench/polling.py $(BENCH_FLAGS)

.PHONY: bench-python
bench-python: python ## Run the Python benchmark on Mobula and on Ray in turn; Ray is installed into .venv-ray. It also takes BENCH_JSON.
	@echo "==> tests/bench/beside_ray.py"
	@.venv/bin/python tests/bench/beside_ray.py $(if $(BENCH_JSON),--json $(BENCH_JSON)) $(BENCH_FLAGS)

.PHONY: bench-remote
bench-remote: python ## Measure a remote driver on loopback, beside plain TCP and Ray Client.
	@echo "==> tests/bench/remote.py"
	@.venv/bin/python tests/bench/remote.py $(BENCH_FLAGS)

.PHONY: bench-scaling
bench-scaling: python ## Measure how well tasks spread over 2, 8 and 32 nodes, beside Ray, and the CPU time per task.
	@echo "==> tests/bench/scaling.py"
	@.venv/bin/python tests/bench/scaling.py $(BENCH_FLAGS)

.PHONY: bench-resume
bench-resume: python .venv-libraries/built ## Measure what Data's checkpoints cost, how many rows a kill repeats, and the memory for ten million ids.
	@echo "==> tests/bench/resume.py"
	@.venv-libraries/bin/python tests/bench/resume.py $(BENCH_FLAGS)

.PHONY: bench-sharing
bench-sharing: python ## Measure the shares of three jobs on four nodes, and the wait of a late job, on Mobula and on Ray.
	@echo "==> tests/bench/sharing.py"
	@.venv/bin/python tests/bench/sharing.py $(BENCH_FLAGS)

.PHONY: bench-simulation
bench-simulation: ## Measure the CPU time per task, and Evolution Strategies, on a thousand nodes with simulated workers.
	@echo "==> tests/bench/simulation"
	@go run ./tests/bench/simulation $(BENCH_FLAGS)

.PHONY: bench-submissions
bench-submissions: python ## Measure submissions through the Jobs API, on Mobula and on Ray.
	@echo "==> tests/bench/submissions.py"
	@.venv/bin/python tests/bench/submissions.py $(BENCH_FLAGS)

.PHONY: bench-transfers
bench-transfers: python ## Measure a shuffle and a broadcast between nodes, on Mobula and on Ray.
	@echo "==> tests/bench/transfers.py"
	@.venv/bin/python tests/bench/transfers.py $(BENCH_FLAGS)

.PHONY: bench-typescript
bench-typescript: python typescript ## Measure calls from Node.js, and from Python, to an actor of Go: by name and through typed stubs.
	@mkdir -p clients/typescript/build && go build -o clients/typescript/build/actors ./examples/actors
	@go run ./codegen/cmd/mobula-gen -ts clients/typescript/build/stubs -python clients/typescript/build/stubs ./examples/actors
	@cd clients/typescript && npx tsc --ignoreConfig --noCheck --module nodenext --target es2022 build/stubs/actors.ts
	@node clients/typescript/bench/calls.js clients/typescript/build/actors
	@PYTHONPATH=clients/typescript/build/stubs .venv/bin/python tests/bench/typed_calls.py clients/typescript/build/actors

.PHONY: bench-workloads
bench-workloads: python ## Measure tasks that do work, on Mobula, Ray, Dask, Frisky and multiprocessing. BENCH_FLAGS=--readme prints the README's table.
	@echo "==> tests/bench/workloads"
	@.venv/bin/python tests/bench/workloads/run.py $(BENCH_FLAGS)
