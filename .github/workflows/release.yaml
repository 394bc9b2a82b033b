# Publishes a release for each tag such as v0.1.0. CONTRIBUTING.md lists the settings that it needs.
name: release
on:
  push:
    tags: ["v*"]
permissions: {}
env:
  IMAGE: ${{ vars.IMAGE }}

jobs:
  test:
    uses: ./.github/workflows/test.yaml
    permissions:
      contents: read

  # This job runs the code of all dependencies, so it has no secrets and cannot write.
  build:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
    - uses: actions/checkout@v5
      with:
        persist-credentials: false
    - uses: actions/setup-go@v6
      with:
        go-version: "1.27"
        check-latest: true # for the security fixes of the standard library
        cache: false
    - name: Build the release
      run: >-
        sudo env PATH="$PATH" make release VERSION="${GITHUB_REF_NAME#v}" IMAGE="$IMAGE"
        SOURCE_URL="$GITHUB_SERVER_URL/$GITHUB_REPOSITORY"
    - uses: actions/upload-artifact@v4
      with:
        name: release
        path: bin/release
        if-no-files-found: error

  publish:
    needs: [test, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: write # creates the release page
    steps:
    - uses: actions/download-artifact@v5
      with:
        name: release
    - name: Push the image
      env:
        REGISTRY_USER: ${{ vars.REGISTRY_USER }}
        REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
      run: |
        sha256sum --check SHA256SUMS
        skopeo login --username "$REGISTRY_USER" --password-stdin "${IMAGE%%/*}" <<<"$REGISTRY_PASSWORD"
        skopeo copy --all oci-archive:picot-image.tar "docker://$IMAGE:$GITHUB_REF_NAME"
    - name: Create the release page
      env:
        GH_TOKEN: ${{ github.token }}
        PRERELEASE: ${{ contains(github.ref_name, '-') }}
      run: |
        source=$GITHUB_SERVER_URL/$GITHUB_REPOSITORY/blob/$GITHUB_REF_NAME
        gh release create "$GITHUB_REF_NAME" ./* --repo "$GITHUB_REPOSITORY" --verify-tag --prerelease="$PRERELEASE" \
          --notes "[Changes]($source/CHANGELOG.md), and [how to install it]($source/docs/guides/install.md)."
