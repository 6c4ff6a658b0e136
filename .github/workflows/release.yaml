name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

jobs:
  gate:
    uses: ./.github/workflows/gate.yaml

  packages:
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: rustup target add aarch64-unknown-linux-gnu
      # The tests of the Debian package need root. sudo would reset the path, and rustup's directory with HOME.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" "MQ_RELEASE_TAG=$GITHUB_REF_NAME" .ci/release
      - uses: actions/upload-artifact@v4
        with:
          name: packages
          path: target/packages
          if-no-files-found: error

  macos:
    runs-on: macos-15
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      - run: cargo build --locked --bin mqd --bin mqctl
      - run: target/debug/mqd demo --brokers 3

  # Only this job may write to the repository, and it runs none of the repository's code.
  publish:
    needs: [gate, packages, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v5
        with:
          name: packages
      - run: sha256sum --check SHA256SUMS
      - run: gh release create "$GITHUB_REF_NAME" ./* --verify-tag --notes "Read CHANGELOG.md before you upgrade."
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
