# Publishes the documentation site on GitHub Pages. In the repository's settings, Pages must have the source
# "GitHub Actions".
name: docs
on:
  push:
    branches: [main]
  workflow_dispatch:
permissions: {}
concurrency: docs

jobs:
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - run: make docs SOURCE_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
    - uses: actions/upload-pages-artifact@v4
      with:
        path: bin/site

  publish:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      pages: write
      id-token: write # proves to Pages which branch is published
    environment:
      name: github-pages
      url: ${{ steps.pages.outputs.page_url }}
    steps:
    - id: pages
      uses: actions/deploy-pages@v4
