name: CI

on:
  push:
    branches: [main]
  pull_request:
  schedule:
    - cron: "17 4 * * 1" # new vulnerabilities appear without a commit

permissions:
  contents: read

jobs:
  stage:
    strategy:
      fail-fast: false
      matrix:
        stage: [test, lint, generate, integration, race, protoactor]
    runs-on: ubuntu-latest
    # These exceed the timeouts of go test in .ci/run, so that a test that hangs prints its stacks.
    timeout-minutes: ${{ matrix.stage == 'integration' && 80 || 45 }}
    container:
      image: golang:1.27-bookworm # .ci/run installs Debian packages
      options: --privileged --init # the integration tests create namespaces and containers
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # the upgrade test builds an earlier commit
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run ${{ matrix.stage }}

  macos:
    runs-on: macos-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: stable
      - run: go run ./cmd/lkactor replay docs/examples/inc-5127.json
      - run: go test ./...

  windows:
    runs-on: windows-latest
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: stable
      - run: go run ./cmd/lkactor replay docs/examples/inc-5127.json
      - run: go test ./actors/job ./actors/server ./sequencer

  vulnerabilities:
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-go@v7
        with:
          go-version: stable
      - run: go run golang.org/x/vuln/cmd/govulncheck@v1.10.0 ./...

  snapshot:
    runs-on: ubuntu-latest
    timeout-minutes: 45 # six platforms
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0 # for the version
      - uses: actions/setup-go@v7
        with:
          go-version: stable
      - uses: goreleaser/goreleaser-action@v7
        with:
          version: "~> v2"
          args: release --snapshot --clean
