name: CI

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
  linux:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: golang:1.26-bookworm
      options: --init --privileged --shm-size=8g # The tests create namespaces.
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The tests build earlier versions.
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: .ci/run
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs
          path: bin/stages
