name: Prepare the runner
description: Provides the languages, micromamba and disk space. `Cargo.toml` names the version of Rust, and this file the others.

runs:
  using: composite
  steps:
    # A runner guarantees only 14 GB, and the checks keep several builds.
    - name: Remove unused SDKs
      shell: bash
      run: sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache: false
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v7
      with:
        node-version: "26"
    - uses: actions/setup-python@v7
      with:
        python-version: "3.15"
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-version: 2.9.0-0
        init-shell: none
        post-cleanup: none
    - name: Install Rust
      shell: bash
      run: |
        version=$(sed -n 's/^rust-version = "\(.*\)"$/\1/p' Cargo.toml)
        rustup toolchain install "$version" --profile minimal --component clippy,rustfmt,llvm-tools
        rustup default "$version"
    - name: Update the package lists
      shell: bash
      run: sudo apt-get update -q
