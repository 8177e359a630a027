# CONTRIBUTING.md says what the runner needs.
name: Nightly

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"

jobs:
  nightly:
    runs-on: [self-hosted, linux, x64]
    timeout-minutes: 720
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: cargo xtask test --all
      - run: cargo xtask soak --seed "$GITHUB_RUN_NUMBER"
        if: ${{ !cancelled() }}
      - run: cargo xtask fuzz
        if: ${{ !cancelled() }}
      - uses: actions/upload-artifact@v5
        if: always()
        with:
          name: results
          path: |
            target/junit
            fuzz/found
