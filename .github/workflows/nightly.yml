# Runs the checks that take too long for each change. xtask/README.md describes the parts.
name: nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:
  # A release waits only for the gates.
  workflow_call:
    inputs:
      kinds:
        type: string
        default: '["gate"]'

permissions:
  contents: read

jobs:
  part:
    strategy:
      fail-fast: false
      matrix:
        kind: ${{ fromJSON(inputs.kinds || '["gate", "search"]') }}
        part: [simulator, inputs, storage, leaders, migration, limits, soak, kernel, clients, surroundings, packages, containers, platforms]
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The suites install Debian's packages, make namespaces, and leave orphans that an init process must collect.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
      # The part `containers` mounts overlays there, which the job's own overlay cannot hold.
      volumes: [/tmp]
    steps:
      - uses: actions/checkout@v7
        with:
          # The earlier release, from which upgrades are tested, is built from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: cargo xtask nightly ${{ matrix.part }} --kind ${{ matrix.kind }}
      - if: failure() || cancelled()
        uses: actions/upload-artifact@v7
        with:
          name: logs-${{ matrix.part }}-${{ matrix.kind }}
          # A seed does not repeat the timing of real servers, so their kept files are the only record of a failure.
          include-hidden-files: true
          path: |
            /tmp/.tmp*
            /tmp/runbooks-*
            /tmp/zebu-kernel-*/*.log
            target/chaos
            target/xtask/logs
            target/fuzz/artifacts

  # The two commands of the README.
  macos:
    runs-on: macos-15
    timeout-minutes: 90
    # A release has no program for macOS, so it does not depend on this job.
    continue-on-error: ${{ github.ref_type == 'tag' }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - name: Start a server, and store a value
        run: |
          cargo build --release
          cargo run --release -- serve &
          trap 'kill $!' EXIT
          for _ in $(seq 60); do target/release/zebu put /greeting hello && break; sleep 1; done
          test "$(target/release/zebu get /greeting)" = hello
      - run: cargo test --workspace --no-fail-fast
