# Publishes a release when a version tag is pushed. packages/README.md lists the repository's settings.
# Nothing is published until all checks have passed. Each part is a job, so that a failed one can be run again alone.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+*"]

permissions:
  contents: read

concurrency:
  group: publish-${{ github.ref }}

env:
  TAG: ${{ github.ref_name }}
  IMAGE: ${{ vars.IMAGE }}
  CHART_REPOSITORY: ${{ vars.CHART_REPOSITORY }}
  REGISTRY_USER: ${{ vars.REGISTRY_USER }}
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  settings:
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: packages/publish check
        env:
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}
      - uses: ./.github/actions/prepare
      - run: HELM=$(tests/tools/helm) packages/chart "$IMAGE"

  tests:
    needs: settings
    uses: ./.github/workflows/ci.yml

  packages:
    needs: settings
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    steps:
      # All history, because cargo fetches from this checkout, and the binary takes its version from the tag.
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      # As root, because the checks install packages and create namespaces.
      - name: Record a profile, build the archives, install the crates, and use both
        run: |
          profile=$(sudo env "PATH=$PATH" "HOME=$HOME" packages/profile)
          sudo env "PATH=$PATH" "HOME=$HOME" CI=true "PGO=$profile" .ci/all packages cargo-install
      - uses: actions/upload-artifact@v7
        with:
          name: packages
          path: target/packages
          if-no-files-found: error

  image:
    needs: [tests, packages]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/packages
      # To start the image for arm64.
      - uses: docker/setup-qemu-action@v4
      - uses: docker/setup-buildx-action@v4
      - run: packages/publish image
        env:
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}

  chart:
    needs: image
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: HELM=$(tests/tools/helm) packages/publish chart
        env:
          REGISTRY_PASSWORD: ${{ secrets.REGISTRY_PASSWORD }}

  # The crates follow the image and the chart, because an uploaded crate can never be replaced.
  # crates.io accepts five new crates at once, and then one in ten minutes, so the first release needs this job again.
  crates:
    needs: chart
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: packages/publish crates
        env:
          CARGO_REGISTRY_TOKEN: ${{ secrets.CARGO_REGISTRY_TOKEN }}

  archives:
    needs: crates
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: packages
          path: target/packages
      - run: packages/publish archives
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
