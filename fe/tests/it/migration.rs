//! The progress of a migration on the page.

use rustix::process::Signal;

use super::page::open;
use codis_bed::product::{Bed, Redis, until};

const KEYS: u64 = 20_000;

/// Writes so many keys that a copy at 100 keys per second takes minutes.
pub(crate) async fn populate(server: &Redis) {
    let script = format!("for i = 1, {KEYS} do redis.call('SET', 'key:' .. i, i) end");
    server.call(&["EVAL", &script, "0"]).await.unwrap();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_figures_agree_and_a_stalled_copy_has_no_time_left() {
    let bed = Bed::with_settings("migration_keys_per_second = 100");
    let dashboard = bed.dashboard().await;
    let (source, target) = ([bed.redis().await], [bed.redis().await]);
    dashboard.fill_group(1, &source).await;
    dashboard.fill_group(2, &target).await;
    dashboard.give(0..=1023, 1).await;
    populate(&source[0]).await;
    let (_fe, mut page) = open(&bed, &dashboard, "demo").await;
    dashboard.put("slots/action/create-range/X/0/255/2").await;

    page.shows("#migration", "keys/s · about").await;
    until("a quarter of the keys is to be copied", async || {
        let text = page.text("#migration .progress").await;
        assert!(
            text.contains("keys are copied") && !text.contains("of 256"),
            "{text}"
        );
        let words = text.split_whitespace().map(|word| word.replace(',', ""));
        let numbers: Vec<u64> = words.filter_map(|word| word.parse().ok()).collect();
        let (percent, copied, all) = (numbers[0], numbers[1], numbers[2]);
        assert_eq!(percent, 100 * copied / all, "{text}");
        (KEYS / 5..KEYS / 3).contains(&all)
    })
    .await;

    source[0].process.signal(Signal::STOP);
    page.shows("#migration", "Stalled").await;
    let text = page.text("#migration .end").await;
    assert_eq!(text, "Stalled");
    let line = dashboard.status().await.migration.progress.status;
    assert!(
        !line.contains(" s left") && !line.starts_with("[OK]"),
        "{line}"
    );
    source[0].process.signal(Signal::CONT);
    page.shows("#migration", "keys/s").await;
    page.check();
}
