//! The version and build information that `--version` prints.

/// Returns the workspace version, with the commit if `CODIS_BUILD_COMMIT` was set during the build.
pub fn version() -> String {
    match option_env!("CODIS_BUILD_COMMIT") {
        Some(commit) if !commit.is_empty() => format!("{} ({commit})", env!("CARGO_PKG_VERSION")),
        _ => env!("CARGO_PKG_VERSION").to_owned(),
    }
}

/// Returns the compiler, the target and the profile.
pub fn compile() -> String {
    let profile = if cfg!(debug_assertions) {
        "debug"
    } else {
        "release"
    };
    format!(
        "{} {} {profile}",
        env!("CODIS_BUILD_RUSTC"),
        env!("CODIS_BUILD_TARGET")
    )
}

/// Returns the output of `--version`, without a trailing newline.
pub fn text() -> String {
    format!("version: {}\ncompile: {}", version(), compile())
}
