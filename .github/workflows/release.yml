name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    # The images are made from the Debian packages of the system that builds them.
    container:
      image: rust:1.95-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Check that the tag is the version
        if: github.ref_type == 'tag'
        run: test "$GITHUB_REF_NAME" = "v$(cargo pkgid --package zebu-cli | sed 's/.*[#@]//')"
      - uses: azure/setup-helm@v4
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup target add aarch64-unknown-linux-gnu
          apt-get update
          apt-get install --yes --no-install-recommends mmdebstrap podman python3-venv rpm runc
      - run: cargo xtask dist
      - run: cargo xtask dist-test unpacked
      - uses: actions/upload-artifact@v5
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  draft:
    if: github.ref_type == 'tag'
    needs: build
    runs-on: ubuntu-24.04
    permissions:
      attestations: write
      contents: write
      id-token: write
    steps:
      - uses: actions/download-artifact@v6
        with:
          name: dist
      - uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: SHA256SUMS
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: gh release create "$GITHUB_REF_NAME" --repo "$GITHUB_REPOSITORY" --draft --verify-tag --generate-notes ./*

  # Needs the repository's variable REGISTRY (HOST/NAME), and its secrets REGISTRY_USER and REGISTRY_PASSWORD.
  publish:
    if: github.ref_type == 'tag' && vars.REGISTRY != ''
    needs: draft
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    container:
      image: rust:1.95-bookworm
    env:
      REGISTRY: ${{ vars.REGISTRY }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v6
        with:
          name: dist
          path: target/dist
      - uses: azure/setup-helm@v4
      - name: Install the tools
        run: |
          apt-get update
          apt-get install --yes --no-install-recommends skopeo
          cargo build --locked --package xtask
      - name: Log in
        env:
          REGISTRY_USER: ${{ secrets.REGISTRY_USER }}
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
        run: |
          printenv REGISTRY_PASSWORD | skopeo login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}"
          printenv REGISTRY_PASSWORD | helm registry login --username "$REGISTRY_USER" --password-stdin "${REGISTRY%%/*}"
      - run: cargo xtask publish --registry "$REGISTRY"
