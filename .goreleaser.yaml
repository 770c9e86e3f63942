# A release needs buf, govulncheck, GoReleaser 2 and Python's build. Pushing a tag publishes the Go
# module and cannot be undone, so every check comes first.
#
# 1. Install the newest patch release of Go 1.27, and check that "govulncheck ./..." finds nothing.
# 2. On an idle machine, measure and save throughput, failover and replay, as described in
#    bench/doc.go. Update the figures that the README quotes.
# 3. Name the version in docs/CHANGELOG.md, and set it in actors/client/python/build_backend.py.
# 4. Run .ci/run, which includes "buf breaking". Once it has passed, make the current schema the
#    baseline of that check:
#      buf build sequencer/pb --exclude-source-info -o sequencer/pb/testdata/v0.1.binpb
# 5. Commit. Run "goreleaser release --snapshot --clean", and try the program from an archive in
#    .dist.
# 6. Push the commit, wait for CI, and then push a tag such as v0.1.0.
# 7. Set GITHUB_TOKEN, and run "goreleaser release --clean", which builds the archives and drafts a
#    release.
# 8. Run "python3 -m build -o .dist actors/client/python", attach the wheel and the sdist to the
#    draft, and publish it.
# 9. Set previousCommit in cmd/lkactor/e2e/upgrade_test.go to the release's full hash, and add the
#    release's new requests to testdata/upgrade.txt beside it.
#
# Before the first release, add a file named LICENSE at the top level, which the archives and the
# Python package then include. In the tutorial, tell users to "go get" the package actors, because
# the module's root has no package. Keep the commands that use a clone, because a test runs them
# before the tag exists.
#
# To rename the module, also regenerate the code. It stores the length of the path, and would
# otherwise panic at startup:
#
#   old=$(go list -m)
#   new=github.com/OWNER/lkactor
#   git grep -lIF "$old" | xargs perl -pi -e "s,\Q$old\E,$new,g"
#   go generate ./sequencer/pb
#   buf build sequencer/pb --exclude-source-info -o sequencer/pb/testdata/v0.1.binpb
#   gofmt -w .
#   for module in . docs actors/internal/integration bench/peers; do go mod tidy -C "$module"; done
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
