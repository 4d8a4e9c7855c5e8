//! Settings are the same however they are spelled, encoded and saved.

use codis_core::units::{ByteSize, TimeSpan};
use codis_runtime::config::{Document, Text, fuzzing};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

/// How a file is saved.
#[derive(Clone, Copy, Debug)]
enum Saved {
    Utf8,
    Marked,
    Utf16Little,
    Utf16Big,
    Windows,
}

impl Saved {
    const ALL: [Self; 5] = [
        Self::Utf8,
        Self::Marked,
        Self::Utf16Little,
        Self::Utf16Big,
        Self::Windows,
    ];

    fn save(self, text: &str) -> Vec<u8> {
        let marked = format!("\u{feff}{text}");
        match self {
            Self::Utf8 => text.into(),
            Self::Marked => marked.into(),
            Self::Utf16Little => marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            Self::Utf16Big => marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
            Self::Windows => {
                let lines = marked.replace('\n', "\r\n");
                lines.encode_utf16().flat_map(u16::to_le_bytes).collect()
            }
        }
    }
}

/// A key in some mix of cases.
fn key(name: &'static str) -> impl Strategy<Value = String> {
    any::<u16>().prop_map(move |cases| {
        let letters = name.chars().enumerate();
        let mixed = letters.map(|(index, letter)| match cases >> (index % 16) & 1 {
            0 => letter,
            _ => letter.to_ascii_uppercase(),
        });
        mixed.collect()
    })
}

/// Uses a fixed seed, so that runs are reproducible.
fn config() -> ProptestConfig {
    ProptestConfig {
        rng_seed: RngSeed::Fixed(0x0c0d_1500),
        failure_persistence: None,
        ..ProptestConfig::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[codis_bed::test]
    fn every_spelling_reads_as_the_same_settings(
        saved in prop::sample::select(&Saved::ALL[..]),
        keys in (key("name"), key("count"), key("size"), key("wait")),
        name in "[^\\x00-\\x1f\\x7f]{0,20}",
        comment in "[^\\x00\\r\\n]{0,20}",
        count in 0..i64::MAX,
        zeros in "0{0,3}",
        size in any::<i64>().prop_map(ByteSize::from_bytes),
        wait in any::<i64>().prop_map(TimeSpan::from_nanos),
    ) {
        let (name_key, count_key, size_key, wait_key) = keys;
        let quoted = serde_json::to_string(&name).unwrap();
        let text = format!(
            "{name_key} = {quoted} # {comment}\n{count_key} = +{zeros}{count}\n\
             {size_key} = \"{size}\"\n{wait_key}='{wait}'\n# {comment}"
        );
        let decoded = Text::decode(&saved.save(&text)).strict().unwrap();
        let mut document = Document::parse("t", &decoded).unwrap();
        let mut read = (String::new(), 0, ByteSize::default(), TimeSpan::default());
        document.text("name", &mut read.0, |_| Ok(()));
        document.integer("count", &mut read.1, ..);
        document.bytes("size", &mut read.2, ..);
        document.span("wait", &mut read.3, ..);
        document.strict().finish().unwrap();
        prop_assert_eq!(read, (name, count, size, wait));
    }

    #[codis_bed::test]
    fn nothing_in_a_file_makes_a_reader_panic(
        bytes in prop::collection::vec(any::<u8>(), 0..64),
        text in "([a-e] = [-+'\"0-9.a-z_#]{0,12}[\r\n]{1,2}){0,4}|\\PC{0,40}|\
                 [\\[\\]:.0-9a-f]{0,12}",
    ) {
        fuzzing::settings(&bytes);
        fuzzing::settings(text.as_bytes());
    }
}
