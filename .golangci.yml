version: "2"

run:
  build-tags: [integration]

linters:
  default: standard # errcheck, govet, ineffassign, staticcheck and unused
  enable: [copyloopvar, misspell, revive]
  settings:
    misspell:
      locale: US
      ignore-rules: [lustre] # a file system
    revive:
      rules:
        - name: exported
        - name: package-comments
    staticcheck:
      checks: [all, -QF*] # QF checks are editor refactorings, not problems
  exclusions:
    presets: [std-error-handling]
    rules:
      - path: _test\.go
        linters: [errcheck]

issues:
  max-issues-per-linter: 0
  max-same-issues: 0

formatters:
  enable: [gofmt]
