# A tag such as v0.1.0 runs the release check and then makes a release: packages, programs, checksums, a list of modules, and the image.
name: release
on:
  push: {tags: ['v*']}

permissions: {contents: write, packages: write, id-token: write, attestations: write}

jobs:
  check:
    uses: ./.github/workflows/check.yml
    with: {command: make release-check}
    permissions: {contents: read}

  files:
    needs: check
    runs-on: ubuntu-24.04
    container: ubuntu:22.04 # its C library is as old as the oldest that the packages run with
    steps:
      - run: apt-get update && apt-get install -y ca-certificates git gh make gcc gcc-aarch64-linux-gnu libc6-dev-arm64-cross
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: actions/checkout@v6
        with: {fetch-depth: 0}
      - uses: actions/setup-go@v6
        with: {go-version: 1.27.x, check-latest: true} # go.mod names the oldest release, which lacks security fixes
      - run: go run golang.org/x/vuln/cmd/govulncheck@latest ./cmd/entropy
      - run: make release VERSION=${{ github.ref_name }}
      - uses: actions/attest-build-provenance@v4
        with: {subject-path: 'bin/release/*'}
      - run: |
          version=${GITHUB_REF_NAME#v}
          awk -v v="$version" '/^## \[/ { on = index($0, "[" v "]") > 0; next } on' CHANGELOG.md >notes.md
          gh release create "$GITHUB_REF_NAME" --title "$GITHUB_REF_NAME" --notes-file notes.md bin/release/*
        env: {GH_TOKEN: '${{ github.token }}'}

  image:
    needs: files
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v6
      - uses: docker/login-action@v4
        with: {registry: ghcr.io, username: '${{ github.actor }}', password: '${{ github.token }}'}
      - uses: docker/build-push-action@v7
        with:
          context: .
          file: deploy/container/Containerfile
          build-args: VERSION=${{ github.ref_name }}
          push: true
          tags: ghcr.io/entropy-fabric/entropy:${{ github.ref_name }},ghcr.io/entropy-fabric/entropy:latest
