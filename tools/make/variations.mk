##@ Variations: the same tests with one part replaced

# A variation runs the folders or files that test what it replaces. If a test there needs something that the variation
# lacks, the test says so: with the mark `needs` in Python, and with harness.SkipIfRemote or SkipIfPortable in Go.

# .ci/stages.toml has the Python tests of the other variations.
CONNECTION_TESTS := tests/drivers $(patsubst %,tests/session/test_%.py,deferred_output descriptors flusher injected_interrupts) \
  $(patsubst %,tests/objects/test_%.py,kept_arguments large_values shared_arguments spilling)
# These TypeScript tests get their session from testNode, which can make them remote drivers.
TYPESCRIPT_CONNECTION_TESTS := actors application calls large lost-wakeup options overflow setup stored-arguments streams templates thrown tracing values workers

.PHONY: remote-test
remote-test: remote-test-python remote-test-go remote-test-typescript ## Run tests of all three languages with remote drivers.

.PHONY: cutproxy
cutproxy:
	@go build -o bin/cutproxy ./tests/framework/cutproxy/cmd/cutproxy

NETWORK_plain := ''
NETWORK_cut := '$(CURDIR)/bin/cutproxy -cut-every 300ms -cut-bytes 8000000 -delay 1ms'

.PHONY: remote-test-python
remote-test-python: remote-test-python-plain remote-test-python-cut ## Run Python's tests of conformance and of the connection with remote drivers, on a plain connection and then on one that is cut and delayed.

remote-pytest = $(call pytest-in,.venv,PYTHONPATH=tests/remote) -p through_gateway \
  --network=$(or $(NETWORK_$*),$(error there is no target $@)) $(PARALLEL)

# The long tests of the connection run too, because they interrupt a driver in the middle of a frame and read spilled values.
remote-test-python-%: python typescript cutproxy
	@$(remote-pytest) tests/conformance
	@$(remote-pytest) -m '' $(CONNECTION_TESTS)

.PHONY: remote-test-go
remote-test-go: $(GO_TEST_NEEDS) ## Run Go's integration tests in both ways.
	@for network in plain cut; do \
	  echo "==> go test: through the gateway, $$network"; \
	  $(WITH_BINARY) MOBULA_TEST_REMOTE=$$network $(GO_TEST) -tags remote ./tests/integration; \
	done

# The long tests run too, because two of them send the largest messages.
.PHONY: remote-test-typescript
remote-test-typescript: python typescript go-actors cutproxy ## Run TypeScript's tests of calls and values in both ways.
	@for network in plain cut; do \
	  echo "==> node --test: through the gateway, $$network"; \
	  MOBULA_TEST_REMOTE=$$network TEST_FILES='$(TYPESCRIPT_CONNECTION_TESTS:%=build/test/%.test.js)' \
	    $(LONG) $(NODE_TEST) $(NODE_OFFLINE) npm --prefix clients/typescript run --silent test; \
	done

.PHONY: pure-python-test
pure-python-test: python typescript ## Run Python's tests of conformance and of the inner loops without the C extension.
	@$(call pytest-in,.venv,$(NODE_OFFLINE) MOBULA_PURE_PYTHON=1) $(PARALLEL) $(PYTHON_PATHS)

.PHONY: portable-test
portable-test: $(addprefix portable-test-,python libraries go typescript) macos-check ## Run tests of all three languages on the back end for macOS, without Linux's own features.

PORTABLE_BINARY = "$(CURDIR)/bin/portable/mobula"
PORTABLE_PLUGIN = $(CURDIR)/clients/python/tests/compat/portable
WITHOUT_LINUX = MOBULA_BINARY=$(PORTABLE_BINARY) "$(CURDIR)/tests/compat/portable/without_linux.py"
portable-pytest = $(call pytest-in,$(1),$(NODE_OFFLINE) PYTHONPATH="$(PORTABLE_PLUGIN)$(2)" $(WITHOUT_LINUX)) -p on_portable $(PARALLEL)

.PHONY: portable-test-python
portable-test-python: python typescript portable-build ## Run Python's tests of conformance, workers and objects in that way.
	@$(call portable-pytest,.venv) $(PYTHON_PATHS)

.PHONY: portable-test-libraries
portable-test-libraries: python .venv-libraries/built portable-build ## Do the same for some tests of each library.
	@$(call portable-pytest,.venv-libraries,:$(PORTABLE_PLUGIN)/site) $(PYTHON_PATHS)

.PHONY: portable-test-go
portable-test-go: $(GO_TEST_NEEDS) portable-build ## Do the same for Go's tests of integration, the client, shared memory and workers.
	@$(subst gotestsum,MOBULA_TEST_BINARY=$(PORTABLE_BINARY) $(WITHOUT_LINUX) gotestsum,$(GO_TEST)) \
	  ./tests/integration ./clients/go/mobula ./internal/segment ./internal/wire ./nodemanager/system/workerpool

.PHONY: portable-test-typescript
portable-test-typescript: python typescript portable-build ## Do the same for TypeScript.
	@go build -tags portable -ldflags='-s -w' -o clients/typescript/build/actors ./examples/actors
	@$(LONG) $(NODE_TEST) $(NODE_OFFLINE) $(WITHOUT_LINUX) npm --prefix clients/typescript run --silent test

conda-suite-%: python typescript ## Test conda-forge's Python %. 3.11 and 3.15 run the whole suite, and the others run the tests of conformance and of the interpreter.
	@cd clients/python && $(FAST_LINK) ../../tools/conda-test.sh suite $* $(PYTEST) $(PARALLEL) \
	  $(if $(filter $*,3.11 3.15),-m '') $(PYTHON_PATHS)

.PHONY: debian-python-test
debian-python-test: python typescript .venv-debian/built ## Run the tests of conformance and of the interpreter on Debian's Python, which the image has. It needs Debian.
	@$(call pytest-in,.venv-debian,$(NODE_OFFLINE)) $(PARALLEL) $(PYTHON_PATHS)

.PHONY: sanitizer-test
sanitizer-test: python ## Run the tests of the C extension under AddressSanitizer. It needs gcc.
	@$(WITH_BINARY) tools/sanitizer-test.sh $(PYTEST) $(PARALLEL) -m '' \
	  $(patsubst %,tests/session/test_%.py,fast fast_scalars wire poller session deferred_output batching) \
	  tests/objects/test_msgpack.py tests/calls/test_actor_calls.py \
	  $(patsubst %,tests/conformance/test_%.py,tasks actors refs get_wait generators)
