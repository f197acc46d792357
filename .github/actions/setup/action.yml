name: Set up
description: Installs the programs that .ci/run needs in a container of golang:1.27-bookworm.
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
        node-version: 26
    - uses: mamba-org/setup-micromamba@v3
      with:
        init-shell: none
    - shell: bash
      run: |
        micromamba create --quiet --yes --prefix /opt/python --channel conda-forge "python=$(cat .python-version)" pip
        echo /opt/python/bin >>"$GITHUB_PATH"
