name: toolchains
description: Installs the toolchains that the suites need besides Rust. Debian's are too old.

runs:
  using: composite
  steps:
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-version: 2.9.0-0
        init-shell: none
        environment-name: toolchains
        create-args: gcc=16 gxx=16 maven=3.10 nodejs=26 openjdk=25 python=3.15
    - shell: bash
      run: echo "$MAMBA_ROOT_PREFIX/envs/toolchains/bin" >>"$GITHUB_PATH"
    - uses: actions/setup-go@v6
      with:
        go-version-file: examples/go/go.mod
