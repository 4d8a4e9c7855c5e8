//! `init` with its folder. `packages/test` and `playbooks/test install_page` run `join`.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use codis_bed::process::free_port;

use crate::tool::{stderr, stdout};

/// No machine has these addresses, and no test connects to them.
const NEW: &str = "init shop 192.0.2.1 192.0.2.2 192.0.2.3 --data 12gb --tls";

fn run(folder: &Path, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_codis-admin"));
    command
        .current_dir(folder)
        // A folder of a cluster that exists is compared with its dashboard.
        .args(["--dashboard", &format!("127.0.0.1:{}", free_port())])
        .args(line.split(' '))
        .output()
        .unwrap()
}

#[track_caller]
fn done(folder: &Path, line: &str) -> String {
    let output = run(folder, line);
    assert!(output.status.success(), "{}", stderr(&output));
    stdout(&output)
}

/// Asserts that the command fails, and changes no file.
#[track_caller]
fn refused(folder: &Path, line: &str, cause: &str) {
    let before = files(folder);
    let output = run(folder, line);
    let error = stderr(&output);
    assert!(
        output.status.code() == Some(1) && error.contains(cause),
        "{line}: {error}"
    );
    assert!(files(folder) == before, "{line} has changed a file");
}

fn files(folder: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()) {
        match path.is_dir() {
            true => all.extend(files(&path)),
            false => drop(all.insert(path.clone(), fs::read(path).unwrap())),
        }
    }
    all
}

fn text(folder: &Path, path: &str) -> String {
    String::from_utf8_lossy(&fs::read(folder.join("shop").join(path)).unwrap()).into_owned()
}

#[codis_bed::test]
fn only_the_owner_reads_the_secrets_and_no_bundle_has_the_key_of_a_ca() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, mode) = (folder.path(), |it: &Path| {
        fs::metadata(it).unwrap().permissions().mode()
    });
    let printed = done(folder, NEW);
    for part in [
        "Back up the folder shop",
        "expire on",
        "join 192.0.2.3.tar --new",
        "apply shop/",
    ] {
        assert!(printed.contains(part), "{printed}");
    }
    assert!(files(folder).keys().all(|it| mode(it) & 0o777 == 0o600));
    assert_eq!(mode(&folder.join("shop")) & 0o777, 0o700);
    let public = printed + &text(folder, "cluster.toml") + &done(folder, "init shop --output json");
    let bundle = text(folder, "192.0.2.1.tar");
    for name in ["client", "server", "sentinel", "admin"] {
        let password = text(folder, &format!("secrets/{name}-password"));
        assert!(bundle.contains(password.trim()) && !public.contains(password.trim()));
    }
    for key in ["secrets/etcd-ca.key", "secrets/tls-ca.key"] {
        assert!(!bundle.contains(text(folder, key).trim()));
    }
}

#[codis_bed::test]
fn a_repetition_keeps_the_secrets_and_the_placement_and_renews_the_bundles() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    done(folder, NEW);
    let kept = |name| text(folder, name);
    let names = [
        "cluster.toml",
        "secrets/client-password",
        "secrets/etcd-ca.pem",
        "secrets/tls-ca.key",
    ];
    let (before, bundle) = (names.map(kept), text(folder, "192.0.2.1.tar"));
    done(folder, NEW);
    assert!(names.map(kept) == before && text(folder, "192.0.2.1.tar") != bundle);

    for _ in 0..2 {
        done(folder, &NEW.replace(" --data", " 192.0.2.4 --data"));
    }
    let grown = text(folder, "cluster.toml");
    let old_lines = before[0].lines().filter(|it| !it.starts_with('#'));
    assert!(
        old_lines.into_iter().all(|it| grown.contains(it)),
        "{grown}"
    );
    assert!(grown.contains("id = 4\nservers = [\"192.0.2.4:6379\"") && !grown.contains("id = 5"));
}

#[codis_bed::test]
fn a_cache_gives_up_two_protections_by_lines_that_the_operator_can_delete() {
    const LINES: &str =
        "\n[server]\nappendfsync = \"everysec\"\n\n[proxy]\nproxy_read_ack = false\n";
    let cache = format!("{NEW} --cache");
    for commands in [&[&*cache][..], &[NEW, &cache]] {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        for line in commands {
            let output = run(folder, line);
            assert!(!stderr(&output).contains("warning"), "{output:?}");
            assert_eq!(
                text(folder, "cluster.toml").ends_with(LINES),
                **line == cache
            );
        }
        let safe = text(folder, "cluster.toml").replace(LINES, "");
        fs::write(folder.join("shop/cluster.toml"), &safe).unwrap();
        done(folder, &cache);
        assert_eq!(text(folder, "cluster.toml"), safe);
    }
}

#[codis_bed::test]
fn an_older_folder_in_the_write_mode_0_keeps_its_speed_and_deploy_waits_for_that() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    done(folder, NEW);
    let edit = |name: &str, from, to| {
        fs::write(
            folder.join("shop").join(name),
            text(folder, name).replace(from, to),
        )
        .unwrap();
    };
    edit("cluster.toml", "\"sync\"", "0");
    done(folder, "init shop");
    assert!(!text(folder, "cluster.toml").contains("appendfsync"));

    edit("state.json", "has_safe_defaults", "unknown");
    // Without bundles, no defect lets `deploy` connect to a host.
    fs::remove_file(folder.join("shop/192.0.2.1.tar")).unwrap();
    let mut deploy = Command::new(env!("CARGO_BIN_EXE_codis-admin"));
    let deploy = deploy
        .current_dir(folder)
        .args(["deploy", "shop", "--dry-run"]);
    let error = stderr(&deploy.output().unwrap());
    assert!(error.contains("slower defaults"), "{error}");
    assert!(stderr(&run(folder, "init shop")).contains("keep its speed"));
    assert!(text(folder, "cluster.toml").contains("appendfsync = \"everysec\""));
    assert!(!stderr(&run(folder, "init shop")).contains("keep its speed"));
}

#[codis_bed::test]
fn an_unsharded_cluster_gets_groups_only_when_it_is_sharded() {
    let folder = tempfile::tempdir().unwrap();
    let (folder, new) = (folder.path(), &format!("{NEW} --unsharded"));
    let copies = || {
        let description = text(folder, "cluster.toml");
        let groups = description
            .lines()
            .filter(|it| it.starts_with("servers = "));
        Vec::from_iter(groups.map(|it| it.matches(':').count()))
    };
    refused(folder, &format!("{new} --groups 2"), "has one group");
    refused(folder, &format!("{NEW} --shard"), "without --shard");
    assert!(done(folder, new).contains("Database 0 is unsharded"));
    done(folder, "init shop 192.0.2.4");
    refused(folder, "init shop --groups 2", "use --shard");
    refused(folder, "init shop --shard --groups 1", "raise --groups");
    assert_eq!(copies(), [3]);
    for _ in 0..2 {
        let printed = done(folder, "init shop --shard --replicas 1 --data 12gb");
        assert!(printed.contains("Database 0 is sharded"), "{printed}");
        assert!(text(folder, "cluster.toml").contains("maxmemory = \"4160mb\""));
        assert_eq!(copies(), [3, 2, 2, 2]);
    }
    refused(folder, "init shop --unsharded", "apply --prune");
    done(folder, "init shop 192.0.2.5");
    assert_eq!(copies().len(), 5);
    done(
        folder,
        "init pinned 192.0.2.1 192.0.2.2 192.0.2.3 --pin-db0",
    );
    refused(folder, "init pinned --shard", "database 0 is pinned");
}

#[codis_bed::test]
fn a_mistake_is_named_before_anything_changes() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let hosts = |third: &str| format!("init shop 192.0.2.1 192.0.2.2 {third}");
    for (third, cause) in [
        ("--tls", "three hosts or more"),
        ("192.0.2.2", "two hosts have the address"),
        ("192.0.2.300", "invalid host"),
        ("192.0.2.3:6379", "without a port"),
        ("127.0.0.1", "cannot reach"),
        ("localhost", "loopback address"),
        ("::1", "only IPv4"),
        ("192.0.2.3@rack", "zone of every host"),
        ("192.0.2.3 --data 12", "add a unit"),
        ("192.0.2.3 --replicas 3", "lower --replicas"),
        ("192.0.2.3 --etcd user:secret@a:1", "CODIS_ETCD_AUTH"),
    ] {
        refused(folder, &hosts(third), cause);
    }
    refused(
        folder,
        "init 192.0.2.1 192.0.2.2 192.0.2.3 192.0.2.4",
        "name of the cluster",
    );
    refused(folder, "init shop --replace 192.0.2.1", "no folder shop");

    done(folder, &hosts("192.0.2.3"));
    refused(folder, &hosts("192.0.2.33"), "also has the host 192.0.2.3");
    refused(folder, "init shop --tls", "--tls differs");
    refused(folder, "init shop --groups 2", "has 3 groups");
    refused(
        folder,
        "init shop --replace 192.0.2.9",
        "not one of the hosts",
    );
    refused(
        folder,
        "join shop/192.0.2.1.tar --new",
        "no address of this host",
    );
    refused(folder, "join shop/cluster.toml", "not a tar file");
    let (file, clean) = (
        folder.join("shop/cluster.toml"),
        text(folder, "cluster.toml"),
    );
    fs::write(&file, clean.replace("tls = false", "tls = true")).unwrap();
    refused(folder, "apply shop/cluster.toml", "undo that change");
    fs::write(&file, clean).unwrap();
    let (password, moved) = (
        folder.join("shop/secrets/client-password"),
        folder.join("moved"),
    );
    fs::rename(&password, &moved).unwrap();
    refused(folder, "apply shop/cluster.toml", "client-password");
    fs::rename(&moved, &password).unwrap();
    fs::remove_file(folder.join("shop/secrets/admin-password")).unwrap();
    refused(folder, "init shop", "admin-password: restore the folder");
}

#[codis_bed::test]
fn a_description_works_as_editors_save_it_and_a_misspelt_one_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    done(folder, NEW);
    let (file, clean) = (
        folder.join("shop/cluster.toml"),
        text(folder, "cluster.toml"),
    );
    let windows = format!("\u{feff}{}", clean.replace('\n', "\r\n"));
    let utf16 = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for saved in [windows.into_bytes(), utf16] {
        fs::write(&file, &saved).unwrap();
        done(folder, "init shop");
        assert_eq!(fs::read(&file).unwrap(), saved);
    }
    for (from, to, cause) in [
        ("maxmemory", "max_memory", "unknown key `max_memory`"),
        ("\"proxy\"", "\"prxy\"", "`roles` must be"),
        ("tls = true", "tls = \"yes\"", "true or false"),
        (
            "tls = true",
            "tls = false",
            "fixed when the folder is created",
        ),
        ("\"shop\"", "\u{201c}shop\u{201d}", "U+201C"),
    ] {
        fs::write(&file, clean.replace(from, to)).unwrap();
        refused(folder, "init shop", cause);
    }
}

#[codis_bed::test]
fn a_cluster_that_exists_keeps_its_name_and_a_missing_group_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    done(folder, NEW);
    let edit = |file: &str, old: &str, new: &str| {
        let before = text(folder, file);
        assert!(before.contains(old), "{before}");
        fs::write(folder.join("shop").join(file), before.replacen(old, new, 1)).unwrap();
    };
    edit(
        "state.json",
        "\"is_created\": false",
        "\"is_created\": true",
    );
    edit("cluster.toml", "name = \"shop\"", "name = \"shpo\"");
    refused(folder, "init shop", "was created as shop");
    edit("cluster.toml", "name = \"shpo\"", "name = \"shop\"");
    edit("cluster.toml", "id = 3\n", "id = 4\n");
    let notes = stderr(&run(folder, "init shop"));
    assert!(notes.contains("group 3 is no longer in"), "{notes}");
    assert!(notes.contains("add --prune to `deploy`"), "{notes}");
}

#[codis_bed::test]
fn each_host_gets_only_its_files_and_none_of_them_vanishes_unnoticed() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let write = |name: &str, text: &str| fs::write(folder.join("shop").join(name), text).unwrap();
    done(folder, NEW);
    write(
        "users.acl",
        "\u{feff}# The carts.\r\nuser carts on >of-carts ~cart:* +@all\r\n",
    );
    write("alerts.conf", "slack_url = https://of-slack");
    write("web-users", "ana:of-ana:operator");
    write(
        "bucket.env",
        "AWS_ACCESS_KEY_ID=a\nAWS_SECRET_ACCESS_KEY=of-bucket",
    );
    refused(folder, "init shop", "no [backup] names a bucket");
    write(
        "cluster.toml",
        &(text(folder, "cluster.toml") + "[backup]\ntarget = 's3://a/b'"),
    );
    refused(folder, "apply shop/cluster.toml", "no dashboard answers");
    done(folder, "init shop 192.0.2.4");
    let secrets = ["of-carts", "of-slack", "of-ana", "of-bucket"];
    for (host, expected) in [
        (1, "carts slack ana"),
        (3, "carts slack bucket"),
        (4, "carts"),
    ] {
        let bundle = text(folder, &format!("192.0.2.{host}.tar"));
        let found = secrets.into_iter().filter(|it| bundle.contains(it));
        assert_eq!(Vec::from_iter(found).join(" ").replace("of-", ""), expected);
        assert!(bundle.contains("\"format\": 3"));
    }
    let public = text(folder, "cluster.toml") + &text(folder, "state.json");
    assert!(secrets.iter().all(|it| !public.contains(it)) && public.contains("s3://a/b"));
    assert!(text(folder, "prometheus/prometheus.yml").contains("'192.0.2.4:11080'"));

    write("users.acl", "user carts on >of-carts +@al");
    refused(folder, "init shop", "users.acl:1");
    for name in ["Users.acl.txt", "user.acl", "secrets/users.acl"] {
        fs::remove_file(folder.join("shop/users.acl")).unwrap();
        write(name, "user carts on");
        refused(folder, "init shop", "would be ignored");
        fs::rename(
            folder.join("shop").join(name),
            folder.join("shop/users.acl"),
        )
        .unwrap();
    }
    fs::remove_file(folder.join("shop/users.acl")).unwrap();
    refused(
        folder,
        "init shop",
        "Copy it from /etc/codis/users.acl of one of these hosts",
    );
    done(folder, "init shop --drop users.acl");
    assert!(!text(folder, "192.0.2.4.tar").contains("of-carts"));
}

#[codis_bed::test]
fn a_lost_protection_is_named_and_the_printed_commands_quote_the_folder() {
    let folder = tempfile::tempdir().unwrap();
    let inner = folder.path().join("$HOME");
    fs::create_dir(&inner).unwrap();
    done(&inner, NEW);
    let file = inner.join("shop/cluster.toml");
    fs::write(
        file,
        text(&inner, "cluster.toml") + "[server]\nappendonly = false",
    )
    .unwrap();
    let output = run(folder.path(), "init $HOME/shop");
    assert!(stderr(&output).contains("appendonly = false in [server] removes a protection"));
    assert!(
        stdout(&output).contains("cd '$HOME/shop'"),
        "{}",
        stdout(&output)
    );
}

#[codis_bed::test]
fn a_removed_host_has_no_bundle_until_the_cluster_has_left_it() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    done(folder, NEW);
    let groups = || {
        text(folder, "cluster.toml")
            .split_once("[[groups]]")
            .unwrap()
            .1
            .to_owned()
    };
    let before = groups();
    done(folder, "init shop 192.0.2.4");
    refused(
        folder,
        "init shop --remove 192.0.2.3",
        "--replace 192.0.2.3=NEW",
    );
    refused(
        folder,
        "init shop --remove 192.0.2.9",
        "not one of the hosts",
    );
    for _ in 0..2 {
        done(folder, "init shop --remove 192.0.2.4");
        assert!(groups() == before && !folder.join("shop/192.0.2.4.tar").exists());
    }
}

#[codis_bed::test]
fn deploy_refuses_an_edit_that_init_has_not_seen_before_it_calls_a_host() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    refused(folder, "deploy shop", "`init` creates it");
    done(folder, NEW);
    refused(
        folder,
        "deploy shop --skip other",
        "is not one of the hosts",
    );
    refused(
        folder,
        "deploy shop --packages shop",
        "has no .deb or .rpm file",
    );
    let edited = text(folder, "cluster.toml") + "[proxy]\nproxy_allow_monitor = true\n";
    fs::write(folder.join("shop/cluster.toml"), edited).unwrap();
    refused(folder, "deploy shop", "init");
}
