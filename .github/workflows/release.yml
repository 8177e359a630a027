# CONTRIBUTING.md says what the runner needs.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: "0"

jobs:
  release:
    runs-on: [self-hosted, linux, x64]
    timeout-minutes: 2880
    steps:
      - uses: actions/checkout@v5
        with:
          fetch-depth: 0
          persist-credentials: false
      - run: cargo xtask release
      - run: cargo xtask package --image --key "$KEY" --url "$URL" --repository "$FOLDER"
        if: github.ref_type == 'tag'
        env:
          KEY: ${{ vars.RELEASE_KEY }}
          URL: ${{ vars.REPOSITORY_URL }}
          FOLDER: ${{ vars.REPOSITORY_FOLDER }}
      - uses: actions/upload-artifact@v5
        if: github.ref_type == 'tag'
        with:
          name: release
          path: target/packages
          if-no-files-found: error
      - uses: actions/upload-artifact@v5
        if: always()
        with:
          name: results
          path: |
            tests/results.jsonl
            target/kvm-runs
            fuzz/found
