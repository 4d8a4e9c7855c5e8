//! Files as operators write them.

use super::*;

fn read(files: &[(&str, &[u8])], options: &str) -> anyhow::Result<(tempfile::TempDir, Operator)> {
    let dir = tempfile::tempdir()?;
    for (name, text) in files {
        std::fs::write(dir.path().join(name), text)?;
    }
    let operator = Operator::read(&dir.path().join(files[0].0), options)?;
    Ok((dir, operator))
}

fn endpoint(text: &str) -> String {
    let (_dir, operator) = read(&[("s.conf", text.as_bytes())], "").unwrap();
    operator.endpoint().unwrap().to_string()
}

#[test]
fn the_announced_address_goes_before_the_bound_one() {
    assert_eq!(endpoint(""), "any address, port 6379");
    assert_eq!(endpoint("bind * -::*\nport 1"), "any address, port 1");
    assert_eq!(
        endpoint("bind 127.0.0.1 -10.0.0.1\nport 1"),
        "10.0.0.1, port 1"
    );
    assert_eq!(endpoint("bind 127.0.0.1"), "127.0.0.1, port 6379");
    let announced = "PORT 1\r\nbind 10.0.0.1\r\nSlave-Announce-IP 'codis01'\r\n";
    assert_eq!(endpoint(announced), "codis01, port 1");
    assert_eq!(
        endpoint("replica-announce-port 7\nport 1\nbind 10.0.0.1"),
        "10.0.0.1, port 7"
    );
    let tls = "port 0\ntls-port 3\ntls-replication yes\nreplica-announce-ip ''\nbind h";
    assert_eq!(endpoint(tls), "h, port 3");
}

#[test]
fn included_files_and_options_apply_in_order() {
    let files: &[(&str, &[u8])] = &[
        (
            "s.conf",
            b"port 1\nreplicaof 10.0.0.9 6379\ninclude more*.conf\nbind 10.0.0.1\n",
        ),
        ("more.conf", b"port 2\ndir /tmp\n"),
    ];
    let dir = tempfile::tempdir().unwrap();
    let text = String::from_utf8_lossy(files[0].1);
    let text = text.replace("more*", &format!("{}/more*", dir.path().display()));
    std::fs::write(dir.path().join("s.conf"), text).unwrap();
    std::fs::write(dir.path().join("more.conf"), files[1].1).unwrap();
    let file = dir.path().join("s.conf");
    let operator = Operator::read(&file, "").unwrap();
    assert_eq!(operator.endpoint().unwrap().to_string(), "10.0.0.1, port 2");
    assert_eq!(
        operator.role().unwrap().to_string(),
        "replica of 10.0.0.9:6379"
    );
    assert_eq!(operator.dir().unwrap().0, Path::new("/tmp"));
    let operator = Operator::read(&file, "port 3\nslaveof no one\n").unwrap();
    assert_eq!(operator.endpoint().unwrap().to_string(), "10.0.0.1, port 3");
    assert_eq!(operator.role().unwrap(), Role::Master);
    let lines = operator.to_lines();
    assert!(
        lines.ends_with("s.conf\nport 3\nslaveof no one\n"),
        "{lines}"
    );
}

/// Redis rejects such files, so their text is copied into the generated file.
#[test]
fn a_file_with_a_byte_order_mark_is_handed_on_as_text() {
    let utf16: Vec<u8> = "\u{feff}port 5\r\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    for marked in [b"\xef\xbb\xbfport 5\r\n".as_slice(), &utf16] {
        let (_dir, operator) = read(&[("s.conf", marked)], "hz 5\n").unwrap();
        assert!(operator.endpoint().unwrap().to_string().ends_with("port 5"));
        let lines = operator.to_lines();
        assert!(lines.ends_with(".\nport 5\nhz 5\n"), "{lines}");
    }
}

#[test]
fn errors_name_file_and_line() {
    let refused = |text: &str| {
        let tried = read(&[("s.conf", text.as_bytes())], "").and_then(|(_dir, operator)| {
            operator.role()?;
            operator.endpoint()
        });
        format!("{:#}", tried.unwrap_err())
    };
    for (text, expected) in [
        (
            "# x\nrequirepass 'a",
            "s.conf, line 2: a quote is not closed",
        ),
        ("port a", "s.conf, line 1: port a: expected a port"),
        (
            "replicaof h",
            "s.conf, line 1: replicaof h: expected host and port",
        ),
        ("\ninclude none.conf", "s.conf, line 2: include "),
    ] {
        let error = refused(text);
        assert!(error.contains(expected), "{error}");
    }
    let missing = Operator::read(Path::new("/nowhere/6379.conf"), "").unwrap_err();
    assert!(format!("{missing:#}").ends_with("/nowhere/6379.conf: no such file"));
}
