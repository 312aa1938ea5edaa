# Checks each pull request and the main branch on three platforms. docs/platforms.md describes the jobs.
name: test

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

concurrency:
  group: test-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

defaults:
  run:
    shell: bash

jobs:
  checks:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The limits of instructions and the lints are those of this compiler.
      - run: rustup default "$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)"
      - run: scripts/test --fast --sudo

  platform:
    strategy:
      fail-fast: false
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm, macos-15]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    env:
      # Saves disk space on a machine that builds only once.
      CARGO_INCREMENTAL: "0"
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup update --no-self-update stable && rustup default stable
      - run: cargo build --locked
      - run: cluster-tests/smoke.sh target/debug/raftmq
      - if: runner.os == 'Linux'
        run: cargo test --locked --no-fail-fast
      # The tests of other crates need /proc, and more loopback addresses than 127.0.0.1.
      - if: runner.os == 'macOS'
        run: cargo test --locked --no-fail-fast --package raftmq-platform --package raftmq-mqtt
