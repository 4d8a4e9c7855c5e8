name: Prepare
description: Adds what the Rust image lacks and `make` does not install itself
runs:
  using: composite
  steps:
    # Debian 12 has Node.js 18, and the client libraries under test need 20.
    - uses: actions/setup-node@v4
      with:
        node-version: 20
    - shell: bash
      run: |
        rustup component add clippy rustfmt
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        # Nothing is built twice, so incremental state would only cost time.
        echo CARGO_INCREMENTAL=0 >>"$GITHUB_ENV"
