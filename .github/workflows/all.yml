# Runs `.ci/all` every week, in parts. `tests/workflows.rs` checks that each of its steps is in exactly one part.
name: All checks

on:
  schedule:
    - cron: "17 2 * * 6"
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}

jobs:
  part:
    name: ${{ matrix.steps }}
    runs-on: ubuntu-24.04
    # A hosted runner ends a job after 360 minutes.
    timeout-minutes: 300
    strategy:
      fail-fast: false
      matrix:
        # Steps that need the same build share a part.
        steps:
          - deny packages publishing
          - cargo-install consumer
          - laptops
          - stores traces pages migrate damage
          - units properties planted
          - stories
          - simulation sweep
          - fuzz
          - upgrade
          - release tour in-use soak
          - monitoring large aged lag apiserver
          - life life-planted
          - clients strangers
          - kubernetes
          - drill standby
    steps:
      # All history, because several steps build or read the released commits.
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
          fetch-depth: 0
      - uses: ./.github/actions/prepare
      # As root, because the tests install packages, mount file systems and create namespaces.
      - name: Check and test
        run: sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" CI=true .ci/all ${{ matrix.steps }}
      - if: failure()
        uses: actions/upload-artifact@v7
        with:
          name: kubernetes-failures-${{ strategy.job-index }}
          path: target/kubernetes-failures
          if-no-files-found: ignore
