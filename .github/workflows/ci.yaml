name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions:
  contents: read
concurrency:
  group: ci-${{ github.ref }}
  cancel-in-progress: true
jobs:
  ci:
    runs-on: ubuntu-24.04
    # The tests need Debian's packages, and root for their namespaces and small file systems.
    container:
      image: node:26-bookworm
      options: --privileged --init
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          # The tests of upgrades build earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: mamba-org/setup-micromamba@v2
        with:
          init-shell: none
      # Debian's own Python is too old for the client.
      - run: |
          micromamba create -y -q -p /opt/python -c conda-forge "python=$(cat .python-version)" pip
          echo /opt/python/bin >> "$GITHUB_PATH"
      - run: .ci/run
