//! A real S3 server on loopback.

use std::process::Command;
use std::sync::mpsc;

use codis_bed::need;
use codis_bed::process::free_port;
use codis_bed::product::{Product, call, until};
use codis_cluster::process::{Plan, Process};

use super::gateway::Gateway;
use super::{Target, now_ms, product_of, say, server, until_stale};
use crate::tool::{refusal, stderr, stdout};

const USERS: &str = r#"{"identities": [{"name": "test",
    "actions": ["Admin", "Read", "Write", "List"],
    "credentials": [{"accessKey": "key", "secretKey": "secret-of-s3"}]}]}"#;

/// Starts SeaweedFS with an empty bucket.
pub(super) async fn start(product: &Product) -> (Process, Target) {
    let (dir, mut target) = (product.bed.path("s3"), Target::folder(product));
    std::fs::create_dir(&dir).unwrap();
    std::fs::write(dir.join("users.json"), USERS).unwrap();
    let fixed = "server -dir=. -ip=127.0.0.1 -ip.bind=127.0.0.1 -filer -s3 -s3.config=users.json \
                 -s3.port.iceberg=0 -master.telemetry=false -master.volumeSizeLimitMB=512 \
                 -volume.max=40 -master.electionTimeout=1s -filer.localSocket=filer.sock \
                 -s3.localSocket=s3.sock";
    let mut args = Vec::from_iter(fixed.split_whitespace().map(str::to_owned));
    let [_, _, filer, s3] = ["master", "volume", "filer", "s3"].map(|part| {
        let port = free_port();
        args.extend([
            format!("-{part}.port={port}"),
            format!("-{part}.port.grpc={}", free_port()),
        ]);
        format!("127.0.0.1:{port}")
    });
    let (program, log) = (need::s3_server(), dir.join("log"));
    let process = Plan {
        program,
        args,
        dir,
        env: Vec::new(),
        log,
    }
    .start()
    .unwrap();
    until("the bucket exists", async || {
        let created = call(&filer, "PUT", "/buckets/codis/marker", "x").await;
        created.is_ok_and(|it| it.status / 100 == 2)
    })
    .await;
    "s3://codis/of the test".clone_into(&mut target.name);
    let env = [
        ("ENDPOINT", &*format!("http://{s3}")),
        ("ACCESS_KEY_ID", "key"),
        ("SECRET_ACCESS_KEY", "secret-of-s3"),
    ];
    target
        .env
        .extend(env.map(|(name, value)| (format!("AWS_{name}"), value.to_owned())));
    until("it lists the bucket", async || {
        target.run(&product.board, "list").status.success()
    })
    .await;
    (process, target)
}

#[codis_bed::test]
fn no_metadata_service_is_asked_without_permission() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_codis-admin"));
    command
        .args(["backup", "list", "s3://codis/demo"])
        .env_clear();
    // If the check were missing, these would keep all requests on this host.
    for name in ["AWS_ENDPOINT", "AWS_METADATA_ENDPOINT"] {
        command.env(name, format!("http://127.0.0.1:{}", free_port()));
    }
    assert!(refusal(&command.output().unwrap()).contains("no credentials"));
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn stores_that_refuse_work_or_name_the_cause() {
    let master = server();
    let product = product_of(&[&master]).await;
    let (board, (_store, mut target)) = (&product.board, start(&product).await);
    let gateway = Gateway::before(&mut target);
    say(&master, "SET k v");
    gateway.set(|it| it.starts_with("put").then_some((403, "AccessDenied")));
    let mut follower = target.spawn(board, "follow");
    until_stale(board, "AccessDenied").await;
    assert!(refusal(&target.run(board, "create")).contains("its rights"));
    assert!(say(&master, "INFO stats").contains("total_forks:0"));

    gateway.set(|it| {
        it.contains("if-none-match:")
            .then_some((400, "NotImplemented"))
    });
    target.until_saved(board).await;
    follower.stop();

    let is_unchecked = |it: &str| it.starts_with("put") && !it.contains("x-amz-checksum-sha256:");
    gateway.set(move |it| is_unchecked(it).then_some((400, "Content-MD5 is required")));
    assert!(refusal(&target.run(board, "create")).contains("AWS_CHECKSUM_ALGORITHM=sha256"));
    target
        .env
        .push(("AWS_CHECKSUM_ALGORITHM".to_owned(), "sha256".to_owned()));
    let archived = target.json(board, "create")["id"]
        .as_str()
        .unwrap()
        .to_owned();

    for line in ["create", "restore --confirm"] {
        let end = now_ms() + 6000;
        gateway.set(move |_| (now_ms() < end).then_some((503, "SlowDown")));
        target.json(board, line);
    }

    let folder = format!("/{}/", archived.to_lowercase());
    gateway.set(move |it| {
        (it.contains(&folder) && !it.contains('?')).then_some((403, "InvalidObjectState"))
    });
    for line in [
        "list",
        "create",
        "restore --confirm",
        "prune --keep 1 --confirm",
        "list",
    ] {
        let output = target.run(board, line);
        assert!(
            output.status.success() && stderr(&output).contains(&archived),
            "{output:?}"
        );
    }

    // The last backup that can be restored stays if only the snapshots of a newer one are archived.
    gateway.set(|_| None);
    let [readable, newest] = [(); 2].map(|()| target.json(board, "create")["id"].clone());
    let snapshot = format!("{}/group-1.rdb", newest.as_str().unwrap().to_lowercase());
    gateway.set(move |it| {
        it.contains(&snapshot)
            .then_some((403, "InvalidObjectState"))
    });
    let pruned = target.json(board, "prune --keep 1");
    assert!(
        ![readable, newest]
            .iter()
            .any(|it| pruned["deleted"].as_array().unwrap().contains(it))
    );
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn a_profile_logs_in_and_an_interrupted_upload_is_aborted() {
    let master = server();
    let product = product_of(&[&master]).await;
    let (board, (_store, mut target)) = (&product.board, start(&product).await);
    let (gateway, file) = (
        Gateway::before(&mut target),
        product.bed.path("credentials"),
    );
    std::fs::write(
        &file,
        "[b]\naws_access_key_id = key\naws_secret_access_key = secret-of-s3",
    )
    .unwrap();
    target.env.retain(|it| !it.0.contains("ACCESS_KEY"));
    let env = [
        ("PROFILE", "b"),
        ("SHARED_CREDENTIALS_FILE", file.to_str().unwrap()),
    ];
    target
        .env
        .extend(env.map(|(name, value)| (format!("AWS_{name}"), value.to_owned())));
    say(&master, "CONFIG SET rdbcompression no");
    say(&master, "SETRANGE k 20000000 x");
    let (sender, requests) = mpsc::channel();
    gateway.set(move |head| {
        sender.send(head.to_owned()).unwrap();
        head.contains("partnumber=2").then_some((503, "SlowDown"))
    });
    let mut create = target.spawn(board, "create");
    until("it waits", async || create.log().contains("retrying")).await;
    create.stop();
    assert!(
        requests
            .try_iter()
            .any(|it| it.starts_with("delete") && it.contains("uploadid="))
    );
    gateway.set(|_| None);
    target.json(board, "create");
    assert!(stdout(&target.run(board, "verify")).contains("intact, 1 keys"));
}
