# The long checks of tools/release/checks.ts, each on a machine of its own. `runtime` is
# `npm run check:runtime`, `sqlite` is `npm run check:sqlite`, and `audit` is `npm audit`.
name: Weekly
on:
  schedule:
    - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  check:
    strategy:
      fail-fast: false
      matrix:
        check: [runtime, sqlite, audit, ci, sim, fuzz, life, full-size, mutants, soak]
    runs-on: ubuntu-24.04
    # The tests need Debian's packages, and root for their namespaces and small file systems.
    container:
      image: node:26-bookworm
      options: --privileged --init
    timeout-minutes: 300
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
      - run: .ci/run --install
      - run: npm run release -- ${{ matrix.check }}
      - if: always()
        uses: actions/upload-artifact@v4
        with:
          name: ${{ matrix.check }}
          path: build/release
