name: Cache
description: >-
  Keeps Go's modules and compiled packages, npm's downloads and make's tools between runs. Python's packages are left
  out, because torch would take most of the repository's allowance.
inputs:
  name:
    description: Jobs that compile with different flags need different names.
    required: true
runs:
  using: composite
  steps:
    - id: go
      shell: bash
      run: |
        {
          echo "version=$(go env GOVERSION)"
          echo "modules=$(go env GOMODCACHE)"
          echo "packages=$(go env GOCACHE)"
          echo "week=$(date -u +%G-%V)"
        } >>"$GITHUB_OUTPUT"
    # An entry cannot be changed, so the week is part of its key. Otherwise it would never get this module's newer code.
    - uses: actions/cache@v5
      with:
        path: |
          ${{ steps.go.outputs.modules }}
          ${{ steps.go.outputs.packages }}
          ~/.cache/mobula-build/tools
          ~/.npm
        key: >-
          ${{ runner.os }}-${{ inputs.name }}-${{ steps.go.outputs.version }}-${{
          hashFiles('go.sum', 'tools/*/go.sum', 'tools/make/setup.mk') }}-${{ steps.go.outputs.week }}
        restore-keys: ${{ runner.os }}-${{ inputs.name }}-${{ steps.go.outputs.version }}-
