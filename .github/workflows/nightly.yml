# Runs each part of .ci/nightly in a job of its own, because a hosted job ends after six hours.
name: nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
      - id: list
        shell: bash
        run: .ci/nightly --list | jq --raw-input --raw-output '"parts=\(split(" "))"' >>"$GITHUB_OUTPUT"

  run:
    name: ${{ matrix.part }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 350
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.list.outputs.parts) }}
    container:
      image: docker.io/library/rust:1.100-bookworm
      # The tests mount file systems, and their kills leave orphans for init to reap.
      options: --privileged --init
    env:
      CI: "true"
      PART: ${{ matrix.part }}
    steps:
      - uses: actions/checkout@v6
        with:
          # The part `upgrade` builds earlier commits.
          fetch-depth: 0
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - name: Install the languages that Debian has in older versions
        run: |
          micromamba create --yes --prefix /opt/tools --override-channels --channel conda-forge \
            python=3.15 pip openjdk=25 maven gcc=16 gxx=16
          echo /opt/tools/bin >>"$GITHUB_PATH"
      - uses: actions/setup-go@v6
        with:
          go-version: "1.27"
          cache: false
      - name: Prepare
        run: |
          git config --global --add safe.directory "$GITHUB_WORKSPACE"
          rustup component add clippy rustfmt llvm-tools
          # A container does not see the loop devices that are made after its start.
          for number in $(seq 0 63); do [ -e "/dev/loop$number" ] || mknod "/dev/loop$number" b 7 "$number"; done
      - run: .ci/nightly "$PART"
      - if: failure() && matrix.part == 'fuzz'
        uses: actions/upload-artifact@v6
        with:
          name: fuzz-findings
          path: fuzz/artifacts
