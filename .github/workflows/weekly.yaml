# Runs the groups of make release-check. They take too long for each push.
name: weekly
on:
  schedule:
  - cron: "17 3 * * 1"
  workflow_dispatch:
permissions:
  contents: read

jobs:
  release-check:
    uses: ./.github/workflows/groups.yaml
    with:
      kind: release
