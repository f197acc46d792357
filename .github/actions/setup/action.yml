name: Set up
description: Installs the programs that .ci/run needs in a container of golang:1.26-bookworm.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        apt-get update -qq
        apt-get install -qq --yes bzip2 python-is-python3 python3-dev python3-pip python3-venv zstd
    - uses: actions/setup-node@v6
      with:
        node-version: 24
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
