name: Prepare
description: Configures git and cargo in the Rust image
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        # Nothing is built twice, so incremental state would only cost time.
        echo CARGO_INCREMENTAL=0 >>"$GITHUB_ENV"
