name: test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    # The runners of a private repository have two cores.
    timeout-minutes: 180
    # The suites install Debian's packages, make namespaces, and leave orphans that an init process must collect.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      # With jq, the tests of the crates also check the filters in the examples of the help pages.
      - run: apt-get update && apt-get install --yes --no-install-recommends jq
      - run: .ci/run
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v7
        with:
          name: logs
          path: |
            target/chaos
            target/unit.log
            target/xtask/logs
