##@ Packages

RELEASE_COMMITS := $(shell awk '/^[0-9]/ { print $$2 }' tools/make/releases.txt)

# The name of the image that `make image` builds.
IMAGE ?= mobula:dev

.PHONY: release
release: .venv-release/dependencies clients/typescript/node_modules/.built ## Build the archives, wheels and npm packages of all platforms into dist/. It publishes nothing.
	@$(FAST_GO) .venv-release/bin/python tools/release/build.py

.PHONY: typescript-package
typescript-package: build typescript ## Make the npm packages, with the mobula program for this platform: clients/typescript/build/*.tgz.
	@mkdir -p clients/typescript/build
	@node clients/typescript/pack.js clients/typescript/build

# The image gets a static binary of its own, because bin/mobula may be the build that tests are running.
# Its Python is Debian's 3.11, which cannot install a wheel that a newer Python has built.
.PHONY: image
image: .venv-oldest/built ## Build the image of deploy/Dockerfile without Docker, as bin/mobula-image.tar. It needs Debian 12 and python3.11.
	@echo "==> deploy/image/build.py"
	@CGO_ENABLED=0 $(FAST_GO) go build -trimpath -ldflags '-s -w -X main.version=$(VERSION)' -o bin/static/mobula ./cmd/mobula
	@.venv-oldest/bin/python deploy/image/build.py --binary bin/static/mobula --cache .bin/image --name $(IMAGE) --output bin/mobula-image.tar
