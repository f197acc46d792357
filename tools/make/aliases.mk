##@ Other names for parts of the suites

.PHONY: tools-test
tools-test: ## Run the part of go-test that tests the generator, the docs, a new user's module and the benchmark.
	@$(MAKE) go-test PKG='./codegen/... $(patsubst %,./tests/%/...,bench deploy docs importrules newuser simulator)'

.PHONY: types-test
types-test: ## Run the part of go-test that tests the calls between the languages.
	@$(MAKE) go-test PKG=./tests/languages

fuzz-%: ## Run shard % of 3 of fuzz.
	@$(MAKE) fuzz SHARD=$* SHARDS=3

portable-test-python-%: ## Run shard % of 2 of portable-test-python.
	@$(MAKE) portable-test-python SHARD=$* SHARDS=2

ray-conformance-%: ## Run shard % of 4 of ray-conformance.
	@$(MAKE) ray-conformance SHARD=$* SHARDS=4
