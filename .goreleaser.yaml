# Try it with: goreleaser release --snapshot --clean
version: 2
project_name: lkactor
dist: .dist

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
    files: [README.md, docs/CHANGELOG.md]

changelog:
  disable: true # docs/CHANGELOG.md is written by hand

release:
  draft: true
