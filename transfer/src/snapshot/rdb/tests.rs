use std::io::BufReader;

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
    let mut slots = Slots::default();
    SlotId::all().for_each(|slot| slots.set(slot, is_in(slot)));
    slots
}

/// Each record as text, with its form.
fn decode(reader: impl BufRead, slots: Slots) -> io::Result<Vec<(String, Form)>> {
    let mut decoder = Decoder::new(reader, slots)?;
    let mut records = Vec::new();
    loop {
        let batch = decoder.batch()?;
        for record in &batch.records {
            let words = std::iter::once(batch.key(record)).chain(batch.words(record));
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
    for capacity in 1..=file.len() {
        let reader = BufReader::with_capacity(capacity, &file[..]);
        let records = decode(reader, slots(|_| true)).unwrap();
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
fn a_file_that_is_cut_or_too_new_has_no_last_batch() {
    let file = file();
    for len in 0..file.len() {
        assert!(decode(&file[..len], slots(|_| true)).is_err(), "{len}");
    }
    let error = decode(&b"REDIS0099\x63\x01k\x00\xff"[..], Slots::default()).unwrap_err();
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
