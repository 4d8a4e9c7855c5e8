//! Property tests: generated config files are accepted, and keep their meaning through rewrites.

use codis_core::lex::{quote, quote_always};
use codis_sentinel::fuzzing;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// A fixed seed generates the same files in each run. The fuzz target covers more.
fn config() -> ProptestConfig {
    ProptestConfig {
        cases: 300,
        rng_seed: RngSeed::Fixed(26379),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

/// A password, name or path: usually plain, sometimes with characters that need quoting.
fn value() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => "[a-zA-Z0-9._/-]{1,12}",
        2 => "[ -~]{1,8}",
        1 => "\\PC{1,4}",
        1 => Just("#x \t\"'\\".to_owned()),
    ]
}

fn number() -> impl Strategy<Value = String> {
    (1_u32..1_000_000).prop_map(|it| it.to_string())
}

/// One setting of a master.
fn setting() -> impl Strategy<Value = (&'static str, String)> {
    const NUMBERS: &[&str] = &[
        "down-after-milliseconds",
        "failover-timeout",
        "parallel-syncs",
        "master-reboot-down-after-period",
        "primary-reboot-down-after-period",
        "forget-after",
        "refused-after-milliseconds",
        "config-epoch",
        "leader-epoch",
    ];
    prop_oneof![
        3 => (proptest::sample::select(NUMBERS), number()),
        1 => (Just("auth-pass"), value()),
        1 => (Just("auth-user"), value()),
        1 => (Just("master-write-check"), Just("report".to_owned())),
        1 => (Just("script-stdin-json"), Just("yes".to_owned())),
    ]
}

/// Any other line: a server directive, a global sentinel directive, a comment, or a blank.
fn other() -> impl Strategy<Value = String> {
    prop_oneof![
        Just(String::new()),
        "# [ -~]{0,20}",
        (1_u16..).prop_map(|port| format!("port {port}")),
        value().prop_map(|it| format!("requirepass {}", quote(&it))),
        value().prop_map(|it| format!("logfile {}", quote(&it))),
        value().prop_map(|it| format!("masterauth {}", quote(&it))),
        number().prop_map(|it| format!("tcp-keepalive {it}")),
        Just("loglevel Verbose".to_owned()),
        Just("log-format logfmt".to_owned()),
        Just("hz 10".to_owned()),
        Just("bind 127.0.0.1 -::1".to_owned()),
        Just("sentinel deny-scripts-reconfig no".to_owned()),
        Just("sentinel announce-ip ::1".to_owned()),
        value().prop_map(|it| format!("sentinel sentinel-pass {}", quote_always(&it))),
        number().prop_map(|it| format!("sentinel current-epoch {it}")),
    ]
}

/// A file with its lines in any order, and with varied spacing, case and line endings.
fn file() -> impl Strategy<Value = String> {
    let about = |name: &'static str| {
        let host = (1_u8.., 1_u16.., 1_u32..5);
        (host, vec(setting(), 0..5)).prop_map(move |((host, port, quorum), settings)| {
            let monitor = format!("monitor {name} 10.0.0.{host} {port} {quorum}");
            let said = settings.iter();
            let said = said.map(|(key, value)| format!("{key} {name} {}", quote(value)));
            let lines = std::iter::once(monitor).chain(said);
            lines.map(|line| format!("sentinel {line}")).collect()
        })
    };
    let parts: (_, _, BoxedStrategy<Vec<String>>) = (
        about("m"),
        about("codis-demo-1"),
        vec(other(), 0..12).boxed(),
    );
    let lines = parts.prop_map(|(a, b, c): (Vec<String>, Vec<String>, _)| [a, b, c].concat());
    let style = proptest::sample::select(&["\n", "\r\n", "  \n", "\n\n"][..]);
    (lines.prop_shuffle(), style, any::<bool>()).prop_map(|(lines, end, upper)| {
        let line = |line: &String| match line.strip_prefix("sentinel ") {
            Some(rest) if upper => format!("  SENTINEL\t{rest}{end}"),
            _ => format!("{line}{end}"),
        };
        lines.iter().map(line).collect()
    })
}

proptest! {
    #![proptest_config(config())]

    #[codis_bed::test]
    fn a_file_is_read_and_survives_rewrites(text in file()) {
        let mut loader = codis_sentinel::Loader::default();
        loader.lines("a file", &text);
        let config = loader.finish();
        prop_assert!(config.is_ok(), "{}in\n{text}", config.unwrap_err());
        fuzzing::config_file(text.as_bytes());
    }

    /// Corrupts files: misplaced words, and truncated or joined lines.
    #[codis_bed::test]
    fn nothing_that_can_be_read_is_lost(
        text in file(),
        cuts in vec(any::<prop::sample::Index>(), 1..6),
    ) {
        let mut bytes = text.into_bytes();
        for cut in cuts {
            let at = cut.index(bytes.len());
            bytes.drain(at..(at + 3).min(bytes.len()));
            if bytes.is_empty() {
                break;
            }
        }
        fuzzing::config_file(&bytes);
    }
}
