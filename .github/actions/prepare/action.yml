name: Prepare
description: Configures git and cargo in the Rust image, and restores the compiled dependencies
inputs:
  cache:
    description: The make target whose cache to use. Without it, everything is compiled.
    default: ""
  save:
    description: Whether this job builds that target, and so may save its cache.
    default: "false"
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        git config --global --add safe.directory "$GITHUB_WORKSPACE"
        # Nothing is built twice, so incremental state would only cost time.
        echo CARGO_INCREMENTAL=0 >>"$GITHUB_ENV"
    # Our own crates are left out: a checkout has new file times, so cargo rebuilds them anyway.
    - shell: bash
      env:
        NAME: ${{ inputs.cache }}
        MANIFESTS: ${{ hashFiles('Cargo.lock', '**/Cargo.toml', 'scripts/fast-build.toml') }}
      run: |
        cat >>"$GITHUB_ENV" <<VARIABLES
        CACHE_KEY=$NAME-$RUNNER_ARCH-$(rustc --version | cut -d ' ' -f 2)-$MANIFESTS
        CACHE_PATH<<END
        ${CARGO_HOME:-$HOME/.cargo}/registry
        target/debug/.fingerprint/*
        target/debug/build/*
        target/debug/deps/lib*
        !target/debug/*/*codis*
        END
        VARIABLES
    - if: inputs.cache != '' && inputs.save == 'true'
      uses: actions/cache@v4
      with:
        key: ${{ env.CACHE_KEY }}
        path: ${{ env.CACHE_PATH }}
    - if: inputs.cache != '' && inputs.save != 'true'
      uses: actions/cache/restore@v4
      with:
        key: ${{ env.CACHE_KEY }}
        path: ${{ env.CACHE_PATH }}
