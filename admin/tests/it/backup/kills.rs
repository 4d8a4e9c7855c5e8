//! The commands, the S3 server and each kind of process are killed at each step of a backup.

use std::time::{Duration, Instant};

use codis_bed::product::{Product, until};
use codis_cluster::process::Process;
use codis_core::rng::SplitMix64;
use tokio::time::sleep;

use super::faults::{Judge, kill_server, until_redundant};
use super::workload::Workload;
use super::{HALVES, Target, s3};
use crate::tool::stdout;

/// The moments at which a victim is killed, spread over the time that a backup takes.
const STEPS: u32 = 8;

fn restart(process: &mut Process) {
    process.kill();
    process.restart().unwrap();
}

/// Returns a product whose snapshots need several parts in S3.
async fn product() -> Product {
    let builder = Product::groups(&[1, 1])
        .slots(&HALVES)
        .server_setting("rdbcompression", "no");
    let product = builder.proxies(2).start().await;
    codis_bed::operator::until_writes(product.data(), "first").await;
    let ballast = ["SETRANGE", "ballast", "20000000", "x"];
    codis_bed::product::redis_call(product.data(), &ballast)
        .await
        .unwrap();
    product
}

fn duration(product: &Product, target: &Target) -> Duration {
    let began = Instant::now();
    stdout(&target.run(&product.board, "create"));
    began.elapsed()
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn killed_commands_and_a_killed_target_cause_no_error_and_no_unusable_backup() {
    let product = product().await;
    let (board, (mut server, bucket)) = (&product.board, s3::start(&product).await);
    let (judge, rng) = (Judge::start().await, &mut SplitMix64::new(1));
    for target in [Target::folder(&product), bucket] {
        let workload = Workload::start(&product.data_addrs());
        let mut follower = target.spawn(board, "follow");
        let whole = duration(&product, &target);
        for step in 0..4 * STEPS {
            let mut create = target.spawn(board, "create");
            sleep(whole * step / (3 * STEPS)).await;
            create.kill();
            if step % STEPS == 0 {
                sleep(rng.span_below(Duration::from_secs(4))).await;
                restart(&mut follower);
            }
        }
        for step in (0..STEPS).filter(|_| target.name.starts_with("s3:")) {
            let mut create = target.spawn(board, "create");
            sleep(whole * step / STEPS).await;
            restart(&mut server);
            until("it has ended", async || create.status().is_some()).await;
            until("the target works", async || {
                target.run(board, "create").status.success()
            })
            .await;
        }
        target.until_saved(board).await;
        follower.stop();
        let written = workload.stop();
        assert_eq!(written.errors, [""; 0]);
        assert!(judge.check_all(&target, &written, rng) > 0);
        stdout(&target.run(board, "prune --keep 1 --confirm"));
        assert!(target.json(board, "verify").as_array().unwrap().len() <= 2);
        assert!(!follower.log().contains("secret-of-s3"));
        for master in product.masters::<2>() {
            let script =
                "for _, key in ipairs(redis.call('KEYS', 's?:*')) do redis.call('DEL', key) end";
            master.call(&["EVAL", script, "0"]).await.unwrap();
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make backups"]
async fn killed_processes_leave_no_unusable_backup() {
    let mut product = product().await;
    let (target, workload) = (
        Target::folder(&product),
        Workload::start(&product.data_addrs()),
    );
    let mut follower = target.spawn(&product.board, "follow");
    let whole = duration(&product, &target);
    let kinds = ["dashboard", "proxy", "sentinel", "replica", "master"];
    for (kind, step) in kinds
        .into_iter()
        .flat_map(|it| (0..STEPS).map(move |step| (it, step)))
    {
        until_redundant(&product).await;
        let mut create = target.spawn(&product.board, "create");
        sleep(whole * step / STEPS).await;
        match kind {
            "dashboard" => restart(&mut product.board.process),
            "proxy" => {
                product.proxies[1].process.kill();
                let token = &product.board.status().await.proxies[1].token;
                product
                    .board
                    .put(&format!("proxy/remove/X/{token}/1"))
                    .await;
                product.proxies[1].process.restart().unwrap();
                let add = format!("proxy/online/X/{}", product.proxies[1].admin);
                until("it is online", async || {
                    product.board.try_put(&add, "").await.status == 200
                })
                .await;
            }
            "sentinel" => restart(&mut product.sentinels[step as usize % 3].process),
            _ => kill_server(&mut product, 1, kind == "master").await,
        }
        product.board.online().await;
        until("it has ended", async || create.status().is_some()).await;
        assert!(
            create.status().unwrap().success() || kind == "dashboard",
            "{}",
            create.log()
        );
    }
    target.until_saved(&product.board).await;
    follower.stop();
    Judge::start()
        .await
        .check_all(&target, &workload.stop(), &mut SplitMix64::new(1));
}
