##@ Benchmarks

# The suites that `make bench` runs. By default, it runs all of them.
SUITES ?=
# Flags of the runner, which BENCH_FLAGS=--help lists.
BENCH_FLAGS ?=
# A file for the results of all chosen suites.
BENCH_JSON ?=
# Flags of `make bench-network`, which NETWORK_FLAGS=--help lists.
NETWORK_FLAGS ?=
# The Python environment of its hosts. Only .venv-bench has Ray and gloo.
NETWORK_VENV ?= .venv

.PHONY: bench
bench: python typescript .venv-bench/built ## Compare Mobula with Ray and other peers, which take some GB. SUITES='NAME ...' chooses suites.
	@$(call default-go) PYTHONPATH=tests/bench .venv-bench/bin/python -m runner $(SUITES) \
	  $(if $(BENCH_JSON),--json $(BENCH_JSON)) $(BENCH_FLAGS)

.PHONY: bench-network
bench-network: python $(NETWORK_VENV)/built ## Measure transfers between test hosts with limited links, and record nothing. It needs root.
	@go build -buildvcs=false -ldflags='-s -w' -o bin/bench/ ./tests/bench/network/program
	@PYTHONPATH=tests/bench:clients/python/tests $(NETWORK_VENV)/bin/python -m network $(NETWORK_FLAGS)

.PHONY: results-test
results-test: .venv/dependencies ## Test the benchmark runner, and that the result pages and the README match the recorded results.
	@cd tests/bench && "$(CURDIR)/.venv/bin/python" $(PYTEST) -p no:asyncio runner

# Without bytecode, the first system to import a package would pay for compiling it.
.venv-bench/dependencies: tests/bench/requirements.txt clients/python/pyproject.toml $(PYTHON_LOCK) | .bin/uv.built
	$(call python-environment,$(call test-pins,editables|hatchling), \
	  --compile-bytecode -r $< -r clients/python/pyproject.toml)

.venv-bench/built: .venv-bench/dependencies | python
	$(python-package)
