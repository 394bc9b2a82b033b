# Checks each push and pull request. The release runs these checks too.
name: test
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
permissions:
  contents: read

jobs:
  ci:
    uses: ./.github/workflows/groups.yaml
    with:
      kind: ci

  # Checks that .ci/run lacks. Most need an ordinary user or Docker.
  ubuntu:
    name: ${{ matrix.name }}
    strategy:
      fail-fast: false
      matrix:
        include:
        - name: tests without root
          command: go test ./...
        - name: macOS and workflows
          command: make check-macos check-workflows
        - name: tests with sudo # with CI=true an unexpected skip fails
          command: CI=true make test
        - name: quick start # the runner's image has Docker, kind, kubectl and Helm
          command: make test-kind
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
    - run: ${{ matrix.command }}
