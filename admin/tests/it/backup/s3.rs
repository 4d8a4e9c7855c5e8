//! A real S3 server on loopback.

use std::process::Command;

use codis_bed::need;
use codis_bed::process::free_port;
use codis_bed::product::{Product, call, until};
use codis_cluster::process::{Plan, Process};

use super::Target;

const USERS: &str = r#"{"identities": [{"name": "test",
    "actions": ["Admin", "Read", "Write", "List"],
    "credentials": [{"accessKey": "key", "secretKey": "secret-of-s3"}]}]}"#;

/// Starts SeaweedFS with an empty bucket.
pub async fn start(product: &Product) -> (Process, Target) {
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
    assert!(crate::tool::refusal(&command.output().unwrap()).contains("no credentials"));
}
