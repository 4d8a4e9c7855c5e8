//! The settings of the product: those that the dashboard has noted in the server's last
//! `redis.conf`, a limit for the buffers of replicas until the dashboard sets one, and the default
//! of `appendfsync`.

use std::path::Path;
use std::process::Command;

use codis_core::buffers::{LIMIT_SETTING, Limit, Memory, usable};
use codis_core::lex::quote;
use codis_core::server_settings::{
    FILE_PREFIX, FILE_SETTINGS, NOTE_SETTING, OWNER_PREFIX, PARKS_WORD, REPLICA_LIMIT,
    STALE_SETTING, STALE_WORD, Setting, Values, argument, parameter, parse, replace_word,
    write_note, write_pairs,
};
use codis_core::{defaults, fsync};

use crate::operator::Operator;
use crate::state::State;

/// The oldest version that can be started.
const VERSION_MIN: (u32, u32) = (6, 2);
const MAXMEMORY: &str = "maxmemory";

/// Returns the lines that put these settings in force, and keep them for the next start.
pub(crate) fn lines(
    state: &State,
    operator: &Operator,
    program: &Path,
    memory: Option<Memory>,
    is_parked: bool,
) -> String {
    let noted = state.product_settings();
    let own = operator.value(&[NOTE_SETTING]).unwrap_or_default();
    let note = memory.map_or_else(|| own.to_owned(), |it| it.write(own));
    let of_file = |(name, _): (&str, _)| parse(name, operator.value(&[name])?).ok();
    let file = FILE_SETTINGS.into_iter().filter_map(of_file).flatten();
    let note = write_pairs(&note, FILE_PREFIX, &file.collect());
    let note = write_pairs(&note, OWNER_PREFIX, &state.owner());
    let note = replace_word(&note, PARKS_WORD, state.parks().then_some(PARKS_WORD));
    // Only a dashboard that writes the note restores the setting.
    let stops_reads = is_parked && state.parks() && serves_stale_data(operator);
    let note = replace_word(&note, STALE_WORD, stops_reads.then_some(STALE_WORD));
    let reads = stops_reads.then(|| line(STALE_SETTING, "no"));
    let limit = memory.and_then(|it| first_limit(&noted, operator, it));
    let limit = limit.map(|it| line(REPLICA_LIMIT, &it.to_string()));
    let ask = || Command::new(program).arg("--version").output().ok();
    let output = (!noted.is_empty()).then(ask).flatten();
    let version = output.and_then(|it| version(&String::from_utf8_lossy(&it.stdout)));
    let settings = render(noted, &note, version.unwrap_or(VERSION_MIN));
    let fsync = supplies_fsync(operator).then(|| line(fsync::SETTING, defaults::APPENDFSYNC));
    // The cluster's settings come last, and so win.
    let lines = [limit, reads, fsync, Some(settings)];
    lines.into_iter().flatten().collect()
}

/// Returns true if the operator's file leaves `appendfsync` to this program.
pub(crate) fn supplies_fsync(operator: &Operator) -> bool {
    operator.value(&[fsync::SETTING]).is_none()
}

fn serves_stale_data(operator: &Operator) -> bool {
    let value = operator.value(&[STALE_SETTING, "slave-serve-stale-data"]);
    value.is_none_or(|it| it.eq_ignore_ascii_case("yes"))
}

/// Returns the limit of replicas, unless the operator has chosen one.
fn first_limit(noted: &Values, operator: &Operator, memory: Memory) -> Option<Limit> {
    let classes = operator
        .all_values(LIMIT_SETTING)
        .flat_map(|it| it.chunks(4));
    let is_replica = |it: &&[String]| ["replica", "slave"].contains(&&*it[0].to_ascii_lowercase());
    if let Some(words) = classes.filter(is_replica).last() {
        let values = parse(LIMIT_SETTING, &words.join(" ")).ok()?;
        Limit::parse(values.get(REPLICA_LIMIT)?).filter(|it| it.is_replaceable())?;
    }
    // The size of the data is unknown, and so are the other servers of the host.
    let own = || {
        parse(MAXMEMORY, operator.value(&[MAXMEMORY])?)
            .ok()?
            .remove(MAXMEMORY)
    };
    let maxmemory = noted.get(MAXMEMORY).cloned().or_else(own);
    let maxmemory = maxmemory
        .and_then(|it| it.parse::<u64>().ok())
        .filter(|it| *it > 0);
    let all = usable(memory.available);
    let data = maxmemory.map_or(all / 2, |it| it.min(all / 4 * 3));
    Some(Limit::choose(0, all - data, 2))
}

fn line(name: &str, value: &str) -> String {
    format!("{} {}\n", parameter(name), argument(name, value))
}

fn render(mut noted: Values, own: &str, version: (u32, u32)) -> String {
    noted.retain(|name, _| {
        let is_known = Setting::find(name).is_ok_and(|it| it.since <= version);
        if !is_known {
            tracing::warn!("the cluster's setting {name} is skipped: this server is too old");
        }
        is_known
    });
    let note = format!("{NOTE_SETTING} {}\n", quote(&write_note(own, &noted)));
    let lines = noted.iter().map(|(name, value)| line(name, value));
    lines.chain([note]).collect()
}

/// Reads `Redis server v=7.0.15 sha=...`, or the same of Valkey.
fn version(text: &str) -> Option<(u32, u32)> {
    let word = text.split(' ').find_map(|it| it.strip_prefix("v="))?;
    let mut numbers = word.split('.').map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests {
    use codis_core::server_settings::read_note;

    use super::*;

    #[test]
    fn a_setting_that_the_version_lacks_is_skipped() {
        let noted = read_note("codis-settings:hz=20,set-max-listpack-value=9");
        let version = version("Redis server v=7.0.15 sha=00000000:0 malloc=jemalloc-5.3.0");
        let text = render(noted, "", version.unwrap());
        assert_eq!(text, "hz 20\nignore-warnings codis-settings:hz=20\n");
    }
}
