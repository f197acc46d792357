name: Slow stages

on:
  schedule:
    - cron: 17 2 * * 6
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-latest
    timeout-minutes: 5
    outputs:
      stages: ${{ steps.list.outputs.stages }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        run: |
          stages=$(python3 tools/workflows/jobs.py --each slow search online)
          echo "stages=$stages" >>"$GITHUB_OUTPUT"

  stage:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.list.outputs.stages) }}
    runs-on: ubuntu-latest
    timeout-minutes: 200
    container:
      image: golang:1.27-bookworm
      options: --init --privileged --shm-size=8g # The tests create namespaces.
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # The tests build earlier versions.
          persist-credentials: false
      - uses: ./.github/actions/setup
      - run: .ci/run setup ${{ matrix.stage }}
        env:
          SHARE: ${{ startsWith(matrix.stage, 'search-') && 1200 || '' }} # The seconds of each search.
      - uses: actions/upload-artifact@v6
        if: failure()
        with:
          name: logs-${{ matrix.stage }}
          path: bin/stages
