# Builds, signs and publishes a release when its tag is pushed. docs/internals/releases.md describes the results.
# The signatures carry the identity of this workflow (Sigstore), so there is no key to keep.
# Started by hand, it is a dry run: it builds and tests the same files, and neither signs nor publishes.
name: release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

permissions:
  contents: read

concurrency: release-${{ github.ref }}

jobs:
  version:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: .ci/release version

  test:
    needs: version
    uses: ./.github/workflows/test.yml

  build:
    needs: test
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    permissions:
      contents: read
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - run: .ci/release tools
      - run: .ci/release image
        env:
          GH_TOKEN: ${{ github.token }}
      - run: .ci/release packages
      - uses: actions/upload-artifact@v7
        with:
          name: build-${{ runner.arch }}
          if-no-files-found: error
          path: |
            target/digests
            target/packages

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      packages: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          pattern: build-*
          merge-multiple: true
          path: target
      - uses: azure/setup-helm@v5
      - uses: sigstore/cosign-installer@v4.1.4
      - run: .ci/release chart
      - if: github.event_name != 'push'
        uses: actions/upload-artifact@v7
        with:
          name: dry-run
          if-no-files-found: error
          path: target/packages
      - if: github.event_name == 'push'
        run: .ci/release publish
        env:
          GH_TOKEN: ${{ github.token }}
