//! The command line, and errors.

use super::bed::Server;

/// Runs the program, which must fail, and returns its error output.
fn refused(server: &Server) -> String {
    let output = server.command().output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    String::from_utf8(output.stderr).unwrap()
}

#[codis_bed::test]
fn errors_say_what_to_do() {
    let mut server = Server::new("");
    for (name, value, expected) in [
        ("CODIS_SENTINELS", "10.0.10.23", "expected host:port"),
        (
            "CODIS_SENTINEL_WAIT",
            "soon",
            "CODIS_SENTINEL_WAIT=soon: expected seconds",
        ),
        (
            "CODIS_SERVER_PROGRAM",
            "/nowhere/redis",
            "run /nowhere/redis: No such file",
        ),
        ("PATH", "/nowhere", "set CODIS_SERVER_PROGRAM to its path"),
    ] {
        server.set(name, value);
        let error = refused(&server);
        assert!(error.contains(expected), "{error}");
        server.variables.clear();
    }
    server.edit("dir data\n");
    let error = refused(&server);
    assert!(
        error.contains("6379.conf, line 3: dir data: expected an absolute path"),
        "{error}"
    );
    std::fs::remove_file(server.file()).unwrap();
    let error = refused(&server);
    assert!(error.contains("6379.conf: no such file"), "{error}");
}

#[codis_bed::test]
fn help_and_version_are_printed() {
    let print = |option| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_codis-server-start"));
        let output = command.arg(option).output().unwrap();
        assert!(output.status.success());
        String::from_utf8(output.stdout).unwrap()
    };
    assert!(print("--help").contains("Usage: codis-server-start FILE"));
    assert!(print("--version").starts_with("version: "));
}
