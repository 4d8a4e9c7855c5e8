//! Processes that start with older files, or without any.

use std::path::Path;
use std::process::Command;

use crate::product::{Product, Proxy, Redis, free_port, neighbour};

pub fn copy_dir(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    let copied = Command::new("cp").arg("-a").args([from, to]).status();
    assert!(copied.unwrap().success());
}

/// Starts sentinels without state at the addresses of the stopped ones.
pub async fn empty_sentinels(product: &Product) -> Vec<Redis> {
    let (bed, mut sentinels) = (&product.bed, Vec::new());
    for port in product.sentinels.iter().map(Redis::port) {
        std::fs::remove_dir_all(bed.path(&format!("sentinel-{port}"))).unwrap();
        let spec = bed.sentinel_spec(&neighbour("codis-sentinel"), port);
        sentinels.push(Redis::up(&spec).await);
    }
    sentinels
}

/// Starts a proxy that registers itself, with a cache if `is_cached`.
pub async fn registered(product: &mut Product, is_cached: bool) -> Proxy {
    let lines = product.bed.proxy_settings.clone();
    if is_cached {
        let cache = product.bed.path("routes");
        product.bed.proxy_settings += &format!("\nha_cache = {cache:?}\n");
    }
    let flag = format!("--dashboard={}", product.board.addr);
    let proxy = product
        .bed
        .proxy_at(free_port(), free_port(), &[&flag])
        .await;
    product.bed.proxy_settings = lines;
    proxy.ready().await;
    proxy
}
