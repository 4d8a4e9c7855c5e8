//! A run is a function of its seed.

use codis_sim::profile::Profile;

use crate::runs::{hashed, repeats};

#[test]
fn the_same_seed_gives_the_same_run_and_another_seed_another() {
    for profile in Profile::all() {
        let first = repeats(7, profile);
        assert_ne!(first.digest, hashed(8, profile).digest);
        let lines = first.stats.lines;
        assert!(lines > 500, "{lines} lines");
    }
}
