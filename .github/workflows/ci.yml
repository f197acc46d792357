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
  plan:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      jobs: ${{ steps.list.outputs.jobs }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The runner compares with the base of the pull request.
          persist-credentials: false
      - id: list
        env:
          SINCE: ${{ github.event.pull_request.base.sha }} # It is empty on main, where all stages of CI run.
        run: |
          jobs=$(python3 tools/workflows/jobs.py --since "$SINCE")
          echo "jobs=$jobs" >>"$GITHUB_OUTPUT"

  stages:
    name: ${{ matrix.job.name }}
    needs: plan
    if: needs.plan.outputs.jobs != '[]'
    strategy:
      fail-fast: false
      matrix:
        job: ${{ fromJSON(needs.plan.outputs.jobs) }}
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: golang:1.27-bookworm
      options: --init --privileged --shm-size=8g # The tests create namespaces.
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The tests build earlier versions.
          persist-credentials: false
      - uses: ./.github/actions/setup
      - uses: ./.github/actions/cache
        with:
          name: ${{ matrix.job.name }}
      - run: .ci/run ${{ matrix.job.stages }}
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs-${{ matrix.job.name }}
          path: bin/stages

  # The jobs above differ between pull requests, so the rules of a branch can require only this one.
  passed:
    needs: [plan, stages]
    if: always()
    runs-on: ubuntu-latest
    timeout-minutes: 5
    permissions: {}
    steps:
      - if: contains(needs.*.result, 'failure') || contains(needs.*.result, 'cancelled')
        run: exit 1
