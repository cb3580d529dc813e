# A tag vVERSION publishes a release. A run by hand on a branch builds and tests the same files, and publishes nothing.
# It needs no settings; CONTRIBUTING.md lists the optional ones.
name: release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    uses: ./.github/workflows/test.yml

  nightly:
    uses: ./.github/workflows/nightly.yml

  findings:
    runs-on: ubuntu-24.04
    permissions:
      issues: read
    env:
      GH_REPO: ${{ github.repository }}
      GH_TOKEN: ${{ github.token }}
    steps:
      - name: Check that every finding of a search is settled
        run: gh issue list --label finding --json url | tee /dev/stderr | grep --fixed-strings --line-regexp '[]'

  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 300
    # The images are made from the Debian packages of the system that builds them.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Check that the tag is the version, and that the changelog describes it
        if: github.ref_type == 'tag'
        run: |
          test "$GITHUB_REF_NAME" = "v$(cargo pkgid --package zebu-cli | sed 's/.*[#@]//')"
          grep -q "^## \[${GITHUB_REF_NAME#v}\]" CHANGELOG.md
      - uses: ./.github/actions/toolchains
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup target add aarch64-unknown-linux-gnu
          rustup component add llvm-tools
          apt-get update
          apt-get install --yes --no-install-recommends mmdebstrap podman python3-venv rpm runc
      - name: Build, with a profile for this machine's program
        shell: bash
        run: |
          cargo xtask dist 2>&1 | tee "$RUNNER_TEMP/dist.log"
          grep 'is built with a profile' "$RUNNER_TEMP/dist.log"
      - name: Run the suites against the program that is shipped
        run: |
          shipped=target/cross/x86_64/x86_64-unknown-linux-gnu/shipped/zebu
          cargo xtask test --no-skips --skip unit --skip long --skip simulations --skip advice \
            --skip format --skip lint --zebu "$shipped"
          cargo xtask test --only room-memory --only kazoo-ensemble --only clickhouse --only packages --zebu "$shipped"
      - uses: actions/upload-artifact@v7
        with:
          name: dist
          path: target/dist
          if-no-files-found: error

  # The release stays a draft until images and chart are pushed and signed, and they are pushed only once the draft has
  # all its files. The job can be repeated after a failure.
  publish:
    if: github.ref_type == 'tag'
    needs: [test, nightly, findings, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    container:
      image: rust:1.100-bookworm
    permissions:
      attestations: write
      contents: write
      id-token: write
      packages: write
    env:
      GH_REPO: ${{ github.repository }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: target/dist
      - uses: mamba-org/setup-micromamba@v3
        with:
          micromamba-version: 2.9.0-0
          init-shell: none
      - name: Install the tools
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          apt-get update
          apt-get install --yes --no-install-recommends gh skopeo
          cargo build --locked --package xtask
      # GitHub keeps attestations of private repositories only for its enterprise plan.
      - if: ${{ !github.event.repository.private }}
        uses: actions/attest-build-provenance@v3
        with:
          subject-checksums: target/dist/SHA256SUMS
      - name: Draft the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          awk -v title="## [${GITHUB_REF_NAME#v}]" '/^## / { inside = index($0, title) == 1; next } inside' CHANGELOG.md >target/notes.md
          # The page of a release is not beside the files that the changelog links to.
          sed -i -E "s|\]\(([^):]+)\)|]($GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME/\1)|g" target/notes.md
          gh release view "$GITHUB_REF_NAME" >/dev/null 2>&1 ||
            gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "zebu ${GITHUB_REF_NAME#v}" --notes-file target/notes.md
          gh release upload "$GITHUB_REF_NAME" --clobber target/dist/*
      - name: Push and sign images and chart
        env:
          REGISTRY: ${{ vars.REGISTRY }}
          REGISTRY_USER: ${{ vars.REGISTRY && secrets.REGISTRY_USER || github.actor }}
          # The repository's token never goes to another registry than GitHub's.
          REGISTRY_PASSWORD: ${{ !vars.REGISTRY && github.token || secrets.REGISTRY_PASSWORD }}
          COSIGN_KEY: ${{ secrets.COSIGN_KEY }}
          COSIGN_PASSWORD: ${{ secrets.COSIGN_PASSWORD }}
        run: |
          registry=${REGISTRY:-ghcr.io/${GITHUB_REPOSITORY_OWNER,,}}
          # skopeo, Helm and cosign all read the login from this file.
          printenv REGISTRY_PASSWORD |
            skopeo login --authfile ~/.docker/config.json --username "$REGISTRY_USER" --password-stdin "${registry%%/*}"
          cargo xtask publish --registry "$registry" --sign ${COSIGN_KEY:+--key=env://COSIGN_KEY}
      - name: Publish the release
        env:
          GH_TOKEN: ${{ github.token }}
        # A version such as 1.0.0-rc.1 must not become the latest release.
        run: |
          case $GITHUB_REF_NAME in *-*) is_candidate=true ;; *) is_candidate=false ;; esac
          gh release edit "$GITHUB_REF_NAME" --draft=false --prerelease="$is_candidate"

  # PyPI must know this workflow as a trusted publisher of zebu-server. The name zebu belongs to somebody else there.
  pypi:
    if: vars.PUBLISH_TO_PYPI == 'true'
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: dist
          path: all
      - run: mkdir dist && mv all/zebu_server-*.whl dist
      - uses: pypa/gh-action-pypi-publish@release/v1
