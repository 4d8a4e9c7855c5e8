name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  # A test that cannot run here is a failure.
  CODIS_TEST_NO_SKIPS: "1"

jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      list: ${{ steps.parts.outputs.list }}
    steps:
      - uses: actions/checkout@v4
      - id: parts
        run: echo "list=$(make --silent parts | jq --compact-output --raw-input 'split(" ")')" >>"$GITHUB_OUTPUT"

  # Each part has its own machine, because its timing depends on idle processors.
  test-long:
    name: ${{ matrix.part }}
    needs: parts
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.list) }}
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.95-bookworm
      options: --privileged --init --shm-size 4g
    steps:
      # The upgrade tests build the last release from its commit.
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
      - uses: ./.github/actions/prepare
        with:
          # A cache for each part would evict those of the changes.
          cache: test-rest
      - if: matrix.part == 'containers'
        run: containers/delegate-cgroups
      - run: make test-long PARTS=${{ matrix.part }}
