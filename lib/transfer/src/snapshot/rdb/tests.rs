use codis_core::resp::{Limits, Value, write_array};
use codis_core::rng::SplitMix64;

use super::*;

/// A file with each encoding of strings, and each form of value.
fn file() -> Vec<u8> {
    let parts: &[&[u8]] = &[
        b"REDIS0010\xfa\x03ver\x037.0\xf7\x09\x02\x01\x05\x01x\x00\xfe\x00\xfb\x06\x01",
        b"\x00\x01a\xc0\xff\x00\x01b\xc1\x00\x80\x00\x01c\xc2\x01\x00\x00\x01",
        b"\xfc\x07\0\0\0\0\0\0\0\xf9\x05\x00\x01d\xc3\x04\x06\x00x\x60\x00",
        b"\xfe\x03\x04\x01h\x01\x01f\x40\x01v",
        b"\x05\x01z\x01\x01m\0\0\0\0\0\0\xf0\xff",
        b"\x07\x01m\x09\x03\0\0\0\0\x00\xff",
    ];
    parts.concat()
}

fn slots(is_in: impl Fn(SlotId) -> bool) -> Slots {
    Slots::new(&Default::default(), SlotId::all().filter(|it| is_in(*it)))
}

/// Returns at most this many bytes at a time.
struct Trickle<'a>(&'a [u8], usize);

impl Read for Trickle<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let len = out.len().min(self.1);
        self.0.read(&mut out[..len])
    }
}

/// The words of a value, as a server would read them.
fn words(batch: &Batch, record: &Record) -> Vec<Vec<u8>> {
    let mut list = Vec::new();
    write_array(&mut list, record.words);
    list.extend(&batch.bytes[record.value.clone()]);
    let (value, len) = Value::parse(&list, &Limits::default()).unwrap().unwrap();
    assert_eq!(len, list.len());
    let words = value.as_array().unwrap().iter();
    let words: Vec<_> = words.map(|it| it.as_bytes().unwrap().to_vec()).collect();
    assert_eq!(words.concat().len(), record.bytes);
    words
}

/// Each record as text, with its form.
fn decode(reader: impl Read, slots: Slots) -> io::Result<Vec<(String, Form)>> {
    let mut decoder = Decoder::new(reader, slots)?;
    let mut records = Vec::new();
    loop {
        let batch = decoder.batch()?;
        for record in &batch.records {
            let words = std::iter::once(batch.key(record).to_vec()).chain(words(&batch, record));
            let words: Vec<_> = words.map(|it| it.escape_ascii().to_string()).collect();
            let text = format!("{} {:?} {}", record.db, record.expires, words.join(" "));
            records.push((text, record.form));
        }
        if batch.is_last {
            return Ok(records);
        }
    }
}

#[test]
fn keys_are_the_same_however_the_bytes_arrive() {
    let file = file();
    for len in 1..=file.len() {
        let records = decode(Trickle(&file, len), slots(|_| true)).unwrap();
        let texts: Vec<&str> = records.iter().map(|(text, _)| text.as_str()).collect();
        let wanted = [
            "0 None a -1",
            "0 None b -32768",
            "0 None c 16777217",
            "0 Some(7) d xxxxxx",
            "3 None h f v",
            "3 None z -inf m",
        ];
        assert_eq!(texts[..6], wanted);
        assert!(texts[6].starts_with(r"3 None m \x07\t\x03\x00\x00\x00\x00\x00\n\x00"));
    }
}

#[test]
fn a_key_of_another_slot_takes_its_ttl_along() {
    let records = decode(&file()[..], slots(|slot| slot == SlotId::of_key(b"h"))).unwrap();
    assert_eq!(records.len(), 1);
    assert_eq!(records[0].0, "3 None h f v");
}

#[test]
fn large_values_come_in_pieces_or_not_at_all() {
    let mut file = b"REDIS0010\x02\x01s\x49\x00".to_vec();
    file.extend(b"\x01m".repeat(0x900));
    file.extend(b"\x0e\x01l\x01\x80\x00\x10\x00\x00");
    file.resize(file.len() + 0x10_0000, 0);
    file.push(END);
    let records = decode(&file[..], slots(|_| true)).unwrap();
    let (texts, forms): (String, Vec<Form>) = records.into_iter().unzip();
    assert_eq!(texts.matches(" m").count(), 0x900);
    let piece = |is_first, is_last| Form::Piece {
        kind: Kind::Set,
        is_first,
        is_last,
    };
    let pieces = [piece(true, false), piece(false, false), piece(false, true)];
    assert_eq!(forms, [&pieces[..], &[Form::Omitted]].concat());
}

#[test]
fn values_are_whole_up_to_the_limit_wherever_the_buffer_ends() {
    let mut dice = SplitMix64::new(1);
    for len in [1, 70_000, LARGE - 5, LARGE - 4, LARGE, LARGE + 1] {
        let text: Vec<u8> = (0..len)
            .map(|_| b'a' + dice.next_u64() as u8 % 26)
            .collect();
        let string = [&[0x80][..], &(len as u32).to_be_bytes(), &text].concat();
        // A string, a listpack, and a member of a set.
        let keys: [&[u8]; 3] = [b"\x00\x01a", b"\x10\x01b", b"\x02\x01c\x01"];
        let keys = keys.map(|key| [key, &string].concat()).concat();
        let file = [&b"REDIS0010"[..], &keys, &[END]].concat();
        let text = String::from_utf8(text).unwrap();
        for step in [1000, 65_535, usize::MAX] {
            let records = decode(Trickle(&file, step), slots(|_| true)).unwrap();
            let is_whole =
                |(it, form): &(String, Form)| *form != Form::Omitted && it.contains(&text);
            let whole: Vec<bool> = records.iter().map(is_whole).collect();
            assert_eq!(whole, [len <= LARGE, string.len() <= LARGE, true], "{len}");
        }
    }
}

#[test]
fn a_file_that_is_cut_or_too_new_has_no_last_batch() {
    let file = file();
    for len in 0..file.len() {
        assert!(decode(&file[..len], slots(|_| true)).is_err(), "{len}");
    }
    let error = decode(&b"REDIS0099\x63\x01k\x00\xff"[..], slots(|_| false)).unwrap_err();
    assert_eq!(error.to_string(), "unknown type 99");
}

#[test]
fn damaged_files_are_decoded_or_refused_without_a_panic() {
    let (mut dice, all) = (SplitMix64::new(1), slots(|_| true));
    let is_refused = |_: &u32| {
        let mut file = file();
        for _ in 0..2 {
            let at = dice.next_u64() as usize % file.len();
            file[at] = dice.next_u64() as u8;
        }
        decode(&file[..], all.clone()).is_err()
    };
    let refused = (0..5000).filter(is_refused).count();
    assert!((1000..5000).contains(&refused), "{refused}");
}
