# Builds the files of a release from a tag, runs the image with Docker, and attaches the files to a draft release.
# Nothing goes to a registry, because that needs the owner's accounts.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  build:
    runs-on: ubuntu-24.04
    container:
      image: docker.io/library/rust:1.100-bookworm
      # mmdebstrap mounts file systems.
      options: --privileged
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
          rustup component add clippy rustfmt llvm-tools
          scripts/setup.sh
      - run: scripts/dist.sh
      - run: .ci/dist.sh dist
      - uses: actions/upload-artifact@v6
        with:
          name: dist
          path: dist

  docker:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - name: Move a message through a restart
        run: |
          skopeo copy oci-archive:"$(ls handfast_*.oci.tar)" docker-archive:image.tar:localhost/handfast:latest
          docker load --input image.tar
          docker run --detach --name handfast --read-only --volume handfast:/var/lib/handfast localhost/handfast
          handfast() { docker exec handfast handfast "$@"; }
          until handfast health; do sleep 1; done
          handfast queue create orders
          handfast send orders kept
          docker stop handfast
          test "$(docker wait handfast)" = 0
          docker start handfast
          until handfast health; do sleep 1; done
          test "$(handfast receive orders)" = kept
      - if: failure()
        run: docker logs handfast

  draft:
    needs: docker
    runs-on: ubuntu-24.04
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v7
        with:
          name: dist
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: gh release create "$GITHUB_REF_NAME" --draft --verify-tag --notes 'See CHANGELOG.md.' ./*
