name: Prepare the runner
description: Provides what `.ci/run` and `.ci/all` expect, which is Rust, Go, micromamba and disk space.

runs:
  using: composite
  steps:
    # A runner guarantees only 14 GB, and the checks keep several builds.
    - name: Remove unused SDKs
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    - uses: actions/setup-go@v5
      with:
        go-version: "1.27.5"
        cache: false
    - uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-version: 2.9.0-0
        init-shell: none
        post-cleanup: none
    - name: Install Rust
      shell: bash
      run: |
        rustup toolchain install 1.100.1 --profile minimal --component clippy,rustfmt
        rustup default 1.100.1
    - name: Update the package lists
      shell: bash
      run: sudo apt-get update -q
