name: Change

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

env:
  # A test that cannot run here is a failure.
  CODIS_TEST_NO_SKIPS: "1"

jobs:
  make:
    name: make ${{ matrix.target }}
    strategy:
      fail-fast: false
      matrix:
        target: [test, test-rest, lint]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    container:
      image: rust:1.95-bookworm
      # Tests create network namespaces and boot systems, and keep their files in memory.
      options: --privileged --init --shm-size 4g
    steps:
      - uses: actions/checkout@v4
      - uses: ./.github/actions/prepare
        with:
          cache: ${{ matrix.target }}
          save: "true"
      - run: make ${{ matrix.target }}
