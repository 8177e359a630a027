# CONTRIBUTING.md says what the runner needs.
name: Each change

on:
  # Pull requests are left out, because their code would run as root on the runner.
  push:
    branches: ["**"]
  merge_group:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"

jobs:
  change:
    runs-on: [self-hosted, linux, x64]
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: cargo xtask ci
      - uses: actions/upload-artifact@v5
        if: always()
        with:
          name: results
          path: |
            target/junit
