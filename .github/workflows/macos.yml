name: macOS

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-go@v6
        with:
          go-version-file: go.mod # This action also caches Go's modules and compiled packages.
      - uses: actions/setup-python@v6
        with:
          python-version-file: .python-version
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - name: Install the GNU tools that .ci/run needs
        run: |
          brew install bash coreutils flock gnu-tar make
          printf '%s\n' "$(brew --prefix)"/opt/{coreutils,gnu-tar,make}/libexec/gnubin >>"$GITHUB_PATH"
      - run: .ci/run demo portable-smoke-test
