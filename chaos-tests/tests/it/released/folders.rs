//! Continues with the folders that `init` of a release has written. The unit tests of `codis-admin`
//! open their bundles.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use codis_bed::process::neighbour;
use codis_bed::state::copy_dir;
use serde_json::Value;

use super::{FIXTURES, RELEASES};

/// Each recorded folder, its hosts, and a further one. No test connects to these addresses.
const FOLDERS: [(&str, &str, &str); 2] = [
    ("plain", "192.0.2.1 192.0.2.2 192.0.2.3", "192.0.2.4"),
    (
        "tls",
        "a=192.0.2.1@r1 b=192.0.2.2@r2 c=192.0.2.3@r3",
        "d=192.0.2.4@r1",
    ),
];
/// The folder with TLS is a cache, which keeps its speed.
const LINES_OF_CACHE: &str =
    "\n[server]\nappendfsync = \"everysec\"\n\n[proxy]\nproxy_read_ack = false\n";

#[codis_bed::test]
fn a_folder_keeps_its_description_and_secrets_and_can_grow() {
    for release in &RELEASES[6..] {
        for (kind, hosts, added) in FOLDERS {
            let dir = tempfile::tempdir().unwrap();
            let (dir, shop) = (dir.path(), &dir.path().join("shop"));
            copy_dir(format!("{FIXTURES}/{release}/init/{kind}").as_ref(), dir);
            let text = |name| std::fs::read_to_string(shop.join(name)).unwrap();
            let serial =
                || serde_json::from_str::<Value>(&text("state.json")).unwrap()["serial"].as_u64();
            let (description, secrets, first) =
                (text("cluster.toml"), lasting_secrets(shop), serial());

            init(dir, "");
            let added_lines = if kind == "tls" { LINES_OF_CACHE } else { "" };
            let settings = |text: &str| Vec::from_iter(text.lines().skip(2)).join("\n");
            assert_eq!(
                settings(&text("cluster.toml")),
                settings(&(description.clone() + added_lines)),
                "{kind}"
            );
            assert!(serial() > first && first.is_some(), "{kind}");

            init(dir, &format!("{hosts} {added}"));
            let grown = text("cluster.toml");
            let servers = description.lines().filter(|it| it.starts_with("servers"));
            for line in servers.chain(["address = \"192.0.2.4\""]) {
                assert!(grown.contains(line), "{kind}: {line}");
            }
            let now = lasting_secrets(shop);
            for (name, secret) in &secrets {
                assert_eq!(now.get(name), Some(secret), "{kind}: {name}");
            }
        }
    }
}

fn init(dir: &Path, hosts: &str) {
    let mut command = Command::new(neighbour("codis-admin"));
    command
        .args(["init", "shop"])
        .args(hosts.split_whitespace());
    let output = command.current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}

/// Returns the passwords and the CAs. Each run renews the other certificates.
fn lasting_secrets(folder: &Path) -> BTreeMap<String, String> {
    let files = std::fs::read_dir(folder.join("secrets")).unwrap();
    let named = files.map(|file| file.unwrap()).map(|file| {
        let text = std::fs::read_to_string(file.path()).unwrap();
        (file.file_name().into_string().unwrap(), text)
    });
    let lasts = |name: &str| name.ends_with("-password") || name.contains("-ca.");
    let secrets = BTreeMap::from_iter(named.filter(|(name, _)| lasts(name)));
    assert!(secrets.len() >= 6, "{:?}", secrets.keys());
    secrets
}
