# Runs .ci/run for each push to a branch and each pull request, and .ci/portable.sh on Windows and macOS.
name: push

on:
  push:
    branches: ["**"]
  pull_request:

permissions:
  contents: read

concurrency:
  # Later versions must open the data of every commit on main, so none replaces another.
  group: push-${{ github.ref == 'refs/heads/main' && github.sha || github.ref }}
  cancel-in-progress: true

jobs:
  run:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    container:
      image: docker.io/library/rust:1.100-bookworm
      # The tests mount file systems, and their kills leave orphans for init to reap.
      options: --privileged --init
    env:
      CI: "true"
    steps:
      - uses: actions/checkout@v6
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
          rustup component add clippy rustfmt
      - run: .ci/run

  portable:
    name: ${{ matrix.system }}
    runs-on: ${{ matrix.system }}
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        system: [windows-2025, macos-15]
    defaults:
      run:
        shell: bash
    steps:
      - uses: actions/checkout@v6
      - uses: actions/setup-python@v6
        with:
          python-version: "3.15"
      - uses: actions/setup-node@v6
        with:
          node-version: 26
      - uses: actions/setup-dotnet@v5
        with:
          dotnet-version: 10.0.x
      - uses: actions/setup-go@v6
        with:
          go-version: stable
          cache: false
      - uses: actions/setup-java@v5
        with:
          distribution: temurin
          java-version: 25
      # Otherwise the runner's newest SDK would be used.
      - run: dotnet new globaljson --sdk-version 10.0.100 --roll-forward latestFeature
      - run: rustup default 1.100
      - run: .ci/portable.sh
