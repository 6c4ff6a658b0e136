name: Gate

on:
  pull_request:
  push:
    branches: [main]
  workflow_call:

permissions:
  contents: read

concurrency:
  group: gate-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  gate:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: ./.github/actions/tools
      # The tests of failing disks and networks need root. sudo would reset the path, and rustup's directory with HOME.
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run
