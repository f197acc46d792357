# Builds deploy/Dockerfile as the manual tells users to, and runs a task in the image. It pushes nothing.
name: Image

on:
  push:
    branches: [main]
  pull_request:
    paths:
      - .github/workflows/image.yml
      - clients/python-ray/**
      - clients/python/hatch_build.py
      - clients/python/pyproject.toml
      - deploy/Dockerfile*
      - deploy/image/**
      - go.mod

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: true

jobs:
  image:
    runs-on: ubuntu-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: docker build --file deploy/Dockerfile --tag mobula:dev .
      - name: Run the commands and a task
        env:
          SCRIPT: |
            mobula version
            ray --help
            serve --help
            pip check
            python -c 'import ray; ray.init(); assert ray.get(ray.remote(lambda x: 2 * x).remote(21)) == 42'
        run: docker run --rm --init --shm-size=1g mobula:dev bash -ec "$SCRIPT"
