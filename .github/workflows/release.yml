name: release

on:
  push:
    tags: ["**"]
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  release:
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0 # for the tests of the last release
      - uses: actions/setup-python@v7
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      # sudo would replace PATH, which has python3 and micromamba. With -H, root's caches stay in root's home.
      - run: sudo -H env "PATH=$PATH" "LD_LIBRARY_PATH=${LD_LIBRARY_PATH-}" .ci/release
