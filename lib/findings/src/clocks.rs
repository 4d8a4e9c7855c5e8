//! Hosts whose clocks differ. Keys expire at absolute times, so a failover or a migration to such a
//! host changes the lifetime of every key.

use codis_core::time::CLOCK_SKEW_MAX;

use super::observed::{Observed, host};
use super::{Code, Symptom};
use codis_core::api::Severity::Warning;

pub(super) fn check(seen: &Observed<'_>) -> Vec<Symptom> {
    let groups = seen.stats.group.models.iter();
    let servers = groups.flat_map(|group| group.servers.iter().map(|it| (group.id, &it.addr)));
    let ahead = |(gid, addr): (u32, &'_ String)| {
        let info = seen.stats.server_poll(addr).up()?;
        let clock = info.text("server_time_usec").parse::<i64>().ok()? / 1_000_000;
        let polled = seen.stats.group.stats.get(addr)?.unixtime;
        Some((clock.saturating_sub(polled), gid, addr.clone()))
    };
    let all = Vec::from_iter(servers.filter_map(ahead));
    // The dashboard's clock only breaks a tie.
    let mut sorted = Vec::from_iter(all.iter().map(|it| it.0).chain([0]));
    sorted.sort_unstable();
    let middle = &sorted[(sorted.len() - 1) / 2..=sorted.len() / 2];
    let usual = middle.iter().min_by_key(|it| it.unsigned_abs());
    let usual = usual.copied().unwrap_or(0);
    let differs = |it: &&(i64, u32, String)| it.0.abs_diff(usual) > CLOCK_SKEW_MAX.as_secs();
    let symptom = |(ahead, gid, addr): &(i64, u32, String)| {
        let (host, seconds) = (host(addr), ahead.abs_diff(usual));
        Symptom::new(Warning, Code::ClockDiffers, host)
            .group(*gid)
            .summary(match *ahead > usual {
                true => format!("The clock of {addr} is {seconds} s ahead of the others."),
                false => format!("The clock of {addr} is {seconds} s behind the others."),
            })
            .effect("A failover or a migration changes the lifetime of keys by that much.")
            .advice("Synchronize the clock of its host, for example with chrony.")
            .redis_cli(addr, "TIME")
    };
    all.iter().filter(differs).map(symptom).collect()
}
