//! Refuses files that the server reads itself, if it cannot decode them.
//!
//! Redis does not name that cause. It also takes an ACL file that begins with a zero byte for an
//! empty one, and then needs no password.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use anyhow::ensure;
use codis_runtime::config::Text;

use crate::operator::Operator;

/// UTF-16 has a zero among so many first bytes, with or without a byte order mark.
const START_BYTES: u64 = 4;
const PEM_SETTINGS: [&str; 5] = [
    "tls-cert-file",
    "tls-key-file",
    "tls-client-cert-file",
    "tls-client-key-file",
    "tls-ca-cert-file",
];

/// `dir` is the server's working directory unless its settings have one.
pub(crate) fn check(operator: &Operator, dir: &Path) -> anyhow::Result<()> {
    let dir = dir.join(operator.dir().map_or(Path::new(""), |(own, _)| own));
    let file_of = |name| operator.value(&[name]).map(|it| dir.join(it));
    if let Some(file) = file_of("aclfile") {
        let start = start_of(&file);
        ensure!(
            !start.contains(&0) && !Text::decode(&start).is_marked(),
            "the aclfile {} has a byte order mark, is UTF-16, or is no text: save it as UTF-8 \
             without a mark",
            file.display()
        );
    }
    let uses_tls =
        operator.replicates_over_tls() || operator.value(&["tls-port"]).is_some_and(|it| it != "0");
    for name in PEM_SETTINGS.into_iter().filter(|_| uses_tls) {
        if let Some(file) = file_of(name) {
            ensure!(
                !start_of(&file).contains(&0),
                "the {name} {} is UTF-16, or no text: save it as PEM in UTF-8",
                file.display()
            );
        }
    }
    Ok(())
}

/// The server itself reports a file that it cannot read. A pipe must keep its content.
fn start_of(file: &Path) -> Vec<u8> {
    let mut start = Vec::new();
    if file.is_file() {
        let _ = File::open(file).and_then(|it| it.take(START_BYTES).read_to_end(&mut start));
    }
    start
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_accepted(lines: &str, content: &[u8]) -> bool {
        let dir = tempfile::tempdir().unwrap();
        let settings = dir.path().join("server.conf");
        std::fs::write(&settings, lines).unwrap();
        std::fs::write(dir.path().join("file"), content).unwrap();
        check(&Operator::read(&settings, "").unwrap(), dir.path()).is_ok()
    }

    #[test]
    fn only_what_the_server_cannot_decode_is_refused() {
        let (acl, pem) = ("aclfile file", "tls-port 1\ntls-key-file file");
        for wide in [b"\xff\xfeu\0", b"\xfe\xff\0u", b"u\0s\0", b"\0u\0s"] {
            assert!(!is_accepted(acl, wide) && !is_accepted(pem, wide));
            assert!(is_accepted("tls-port 0\ntls-key-file file", wide));
        }
        let marked = b"\xef\xbb\xbfuser";
        assert!(!is_accepted(acl, marked) && is_accepted(pem, marked));
        assert!(is_accepted(acl, b"user a\r\n") && is_accepted("aclfile missing", b""));
    }
}
