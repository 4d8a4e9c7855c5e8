//! Code that runs in child processes: see [`codis_bed::again`].

pub(crate) mod stores;

use std::time::Duration;

use codis_bed::again::argument;
use codis_coordinator::{Coordinator as _, FileSystem, Takeover};

#[codis_bed::test]
#[ignore = "a child process of another test"]
async fn holds_a_lock() {
    let store = FileSystem::open(argument()).await.unwrap();
    let _lock = store
        .lock("/codis3/p/topom", b"the child", Takeover::Refuse)
        .await
        .unwrap();
    println!("locked");
    tokio::time::sleep(Duration::from_secs(60)).await;
}

#[codis_bed::test]
#[ignore = "a child process of another test"]
async fn holds_a_record_and_a_lock() {
    let argument = argument();
    let (name, addr) = argument.split_once(' ').unwrap();
    let session = Duration::from_secs(2);
    let store = codis_coordinator::open_with(name, addr, "", session)
        .await
        .unwrap();
    let path = "/jodis/p/proxy-1";
    let _record = store
        .create_ephemeral(path, b"the child", None)
        .await
        .unwrap();
    let _lock = store
        .lock("/l", b"the child", Takeover::Refuse)
        .await
        .unwrap();
    println!("holding");
    tokio::time::sleep(Duration::from_secs(60)).await;
}

#[codis_bed::test]
#[ignore = "a child process of another test"]
async fn writes_until_killed() {
    let store = FileSystem::open(argument()).await.unwrap();
    println!("writing");
    for round in 0_u64.. {
        let value = vec![(round % 251) as u8; 64 * 1024];
        store.update("/d/r", &value).await.unwrap();
    }
}
