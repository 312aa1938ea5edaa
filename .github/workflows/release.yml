# Builds, signs and publishes a release when its tag is pushed. docs/packages.md describes the results.
# The signatures carry the identity of this workflow (Sigstore), so there is no key to keep.
# Started by hand, it is a dry run: it builds and tests the same files, and neither signs nor publishes.
name: release

on:
  push:
    tags: ["v[0-9]*"]
  workflow_dispatch:

env:
  DRY_RUN: ${{ github.event_name != 'push' }}

permissions: {}

concurrency: release-${{ github.ref }}

defaults:
  run:
    shell: bash

jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    permissions:
      contents: read
    outputs:
      version: ${{ steps.names.outputs.version }}
      image: ${{ steps.names.outputs.image }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Compare the tag with the program, the chart and the changelog
        id: names
        run: |
          set -x
          version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
          grep -xF "version: $version" deploy/helm/raftmq/Chart.yaml
          grep -xF "appVersion: $version" deploy/helm/raftmq/Chart.yaml
          if [ "$DRY_RUN" = false ]; then
            test "$GITHUB_REF_NAME" = "v$version"
            grep -xF "## $version" CHANGELOG.md
          fi
          printf 'version=%s\nimage=ghcr.io/%s\n' "$version" "${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"
      - run: scripts/test --fast --sudo

  build:
    needs: check
    strategy:
      matrix:
        include:
          - {arch: amd64, runner: ubuntu-24.04}
          - {arch: arm64, runner: ubuntu-24.04-arm}
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 90
    permissions:
      contents: read
      packages: write
    env:
      ARCH: ${{ matrix.arch }}
      IMAGE: ${{ github.event_name == 'push' && needs.check.outputs.image || 'localhost:5000/raftmq' }}
      VERSION: ${{ needs.check.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: sudo apt-get update && sudo apt-get install -y mandoc python3-venv rpm
      - uses: docker/login-action@v3
        if: env.DRY_RUN == 'false'
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Start a registry on this machine
        if: env.DRY_RUN == 'true'
        run: docker run --detach --publish 127.0.0.1:5000:5000 registry:3
      - name: Build the image, and push it without a tag
        run: |
          mkdir -p target/{digests,packages}
          scripts/release/contents.py --licences LICENSE-THIRD-PARTY
          docker buildx create --name release --driver-opt network=host
          docker buildx build --builder release --file deploy/Dockerfile --platform "linux/$ARCH" --sbom=true --provenance=true \
            --label "org.opencontainers.image.source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY" \
            --label "org.opencontainers.image.revision=$GITHUB_SHA" --label "org.opencontainers.image.version=$VERSION" \
            --output "type=image,name=$IMAGE,push-by-digest=true,name-canonical=true,push=true" --metadata-file target/image.json .
          jq -r '"\(env.IMAGE)@\(."containerimage.digest")"' target/image.json >"target/digests/$ARCH"
      - name: Pack the program of the image
        run: |
          container=$(docker create "$(cat "target/digests/$ARCH")")
          docker cp "$container:/usr/local/bin/raftmq" target/raftmq
          scripts/release/packages.sh target/raftmq target/packages
      - name: Install, upgrade and remove packages of this program
        run: |
          export RAFTMQ_BIN=target/raftmq
          cluster-tests/deployment/run.sh archives
          cluster-tests/deployment/run.sh systemd
      - uses: actions/upload-artifact@v5
        with:
          name: ${{ matrix.arch }}
          if-no-files-found: error
          path: |
            target/digests
            target/packages

  publish:
    needs: [check, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write
      id-token: write
      packages: write
    env:
      IMAGE: ${{ needs.check.outputs.image }}
      VERSION: ${{ needs.check.outputs.version }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v5
        with:
          merge-multiple: true
      - uses: azure/setup-helm@v4
      - uses: sigstore/cosign-installer@v4.0.0
      - name: Pack the chart and the manifests, and write the checksums
        run: |
          sed -i "s|^  repository: raftmq\$|  repository: $IMAGE|" deploy/helm/raftmq/values.yaml
          scripts/release/manifests.sh packages
          grep -F "$IMAGE:$VERSION" packages/raftmq.yaml
          helm package deploy/helm/raftmq --destination packages
          cd packages
          sha256sum raftmq* >SHA256SUMS
      - uses: actions/upload-artifact@v5
        if: env.DRY_RUN == 'true'
        with:
          name: dry-run
          if-no-files-found: error
          path: packages
      - uses: docker/login-action@v3
        if: env.DRY_RUN == 'false'
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Publish and sign one image for both architectures
        if: env.DRY_RUN == 'false'
        run: |
          docker buildx imagetools create --tag "$IMAGE:$VERSION" "$(cat digests/amd64)" "$(cat digests/arm64)"
          digest=$(docker buildx imagetools inspect "$IMAGE:$VERSION" --format '{{json .Manifest}}' | jq -r .digest)
          cosign sign --yes --recursive "$IMAGE@$digest"
          for sbom in packages/*.cdx.json; do cosign attest --yes --type cyclonedx --predicate "$sbom" "$IMAGE@$digest"; done
      - name: Publish and sign the chart
        if: env.DRY_RUN == 'false'
        run: |
          helm push "packages/raftmq-$VERSION.tgz" "oci://$IMAGE/charts" 2>&1 | tee pushed
          cosign sign --yes "$IMAGE/charts/raftmq@$(awk '$1 == "Digest:" {print $2}' pushed)"
      - name: Sign the files
        if: env.DRY_RUN == 'false'
        working-directory: packages
        run: cosign sign-blob --yes --bundle SHA256SUMS.sigstore.json SHA256SUMS
      - name: Publish the files
        if: env.DRY_RUN == 'false'
        env:
          GH_TOKEN: ${{ github.token }}
          PRERELEASE: ${{ contains(github.ref_name, '-') }}
        run: |
          awk '/^## / {inside = ($2 == ENVIRON["VERSION"]); next} inside' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" --verify-tag --prerelease="$PRERELEASE" --title "RaftMQ $VERSION" --notes-file notes.md packages/*
