# Try it with: goreleaser release --snapshot --clean
version: 2
project_name: lkactor
dist: .dist

before:
  hooks: [.ci/licenses]

builds:
  - main: ./cmd/lkactor
    env: [CGO_ENABLED=0]
    goos: [linux, darwin, windows]
    goarch: [amd64, arm64]
    flags: [-trimpath]
    ldflags: [-s -w] # the Go command records the version from the Git tag
    mod_timestamp: "{{ .CommitTimestamp }}"

archives:
  - formats: [tar.gz]
    format_overrides:
      - goos: windows
        formats: [zip]
    files:
      - README.md
      - LICENSE* # a pattern, so that the file need not exist
      - docs/CHANGELOG.md
      - docs/deploy/fence.sql
      - src: .licenses
        dst: licenses

changelog:
  disable: true # docs/CHANGELOG.md is written by hand

release:
  draft: true
