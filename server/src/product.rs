//! The settings of the product, which the dashboard has noted in the server's last `redis.conf`.

use std::path::Path;
use std::process::Command;

use codis_core::lex::quote;
use codis_core::server_settings::{NOTE_SETTING, Setting, Values, write_note};

use crate::operator::Operator;

/// The oldest version that can be started.
const VERSION_MIN: (u32, u32) = (6, 2);

/// Returns the lines that put these settings in force, and keep them for the next start.
pub(crate) fn lines(noted: Values, operator: &Operator, program: &Path) -> String {
    if noted.is_empty() {
        return String::new();
    }
    let output = Command::new(program).arg("--version").output();
    let version = output
        .ok()
        .and_then(|it| version(&String::from_utf8_lossy(&it.stdout)));
    let own = operator.value(&[NOTE_SETTING]).unwrap_or_default();
    render(noted, own, version.unwrap_or(VERSION_MIN))
}

fn render(mut noted: Values, own: &str, version: (u32, u32)) -> String {
    noted.retain(|name, _| {
        let is_known = Setting::find(name).is_ok_and(|it| it.since <= version);
        if !is_known {
            tracing::warn!("the product's setting {name} is skipped: this server is too old");
        }
        is_known
    });
    let note = format!("{NOTE_SETTING} {}\n", quote(&write_note(own, &noted)));
    let lines = noted
        .iter()
        .map(|(name, value)| format!("{name} {value}\n"));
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
