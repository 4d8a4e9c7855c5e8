//! Values and notes.

use proptest::prelude::*;

use super::*;

fn normalized(name: &str, value: &str) -> Result<String, Invalid> {
    Setting::find(name)?.normalize(value)
}

#[test]
fn values_take_the_form_that_a_server_reports() {
    assert_eq!(normalized("MaxMemory", " 2GB").unwrap(), "2147483648");
    assert_eq!(normalized("maxmemory", "2g").unwrap(), "2000000000");
    assert_eq!(normalized("appendfsync", "Always").unwrap(), "always");
    for value in ["1.5gb", "-1", "", "gb", "9999999999gb", "1gb\nport 1"] {
        assert!(normalized("maxmemory", value).is_err(), "{value}");
    }
    for name in [
        "dir",
        "requirepass",
        "replicaof",
        "appendonly",
        NOTE_SETTING,
    ] {
        assert_eq!(normalized(name, "1"), Err(Invalid::Name));
    }
}

#[test]
fn a_note_keeps_the_words_of_the_operator() {
    let values = Values::from([("hz".to_owned(), "20".to_owned())]);
    let text = write_note("ARM64-COW-BUG codis-settings:hz=1", &values);
    assert_eq!(text, "ARM64-COW-BUG codis-settings:hz=20");
    assert_eq!(read_note(&text), values);
    assert_eq!(write_note(&text, &Values::new()), "ARM64-COW-BUG");
}

proptest! {
    #[test]
    fn a_note_yields_only_allowed_settings(
        pairs in "((hz|dir|maxmemory|loglevel)=(-?[0-9]{1,4}(mb)?|debug|\"|\n|),?){0,5}",
    ) {
        let values = read_note(&format!("{NOTE_PREFIX}{pairs}"));
        for (name, value) in &values {
            prop_assert_eq!(normalized(name, value), Ok(value.clone()));
        }
        prop_assert_eq!(read_note(&write_note("", &values)), values);
    }
}
