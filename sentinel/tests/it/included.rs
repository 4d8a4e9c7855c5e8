//! Masters in an included file, which a rewrite of the config file does not touch.

use crate::support::{Sentinel, Server, show, wait_for};

#[codis_bed::test]
fn a_sentinel_starts_again_with_what_it_had() {
    let dir = tempfile::tempdir().unwrap();
    let (master, other) = (Server::start(), Server::start());
    let included = dir.path().join("masters.conf");
    let text = format!(
        "sentinel monitor m {} 1\nsentinel rename-command m DEBUG d\nsentinel monitor gone {} 1\n\
         user watcher on >x +ping\n",
        master.words(),
        other.words()
    );
    std::fs::write(&included, text).unwrap();
    let mut sentinel = Sentinel::ours(&format!("include {}\n", included.display()));
    assert_eq!(show(&sentinel.call("SENTINEL SET m quorum 2")), "+OK");
    assert_eq!(show(&sentinel.call("SENTINEL REMOVE gone")), "+OK");
    for _ in 0..2 {
        assert!(sentinel.process.stop().success());
        sentinel.restart();
        assert_eq!(sentinel.master(), master.words());
        assert_eq!(sentinel.master_field("quorum"), "2");
        let gone = sentinel.call("SENTINEL GET-MASTER-ADDR-BY-NAME gone");
        assert_eq!(show(&gone), "(nil array)");
        wait_for("the log says so", || sentinel.log().contains("Ignored the"));
    }
}
