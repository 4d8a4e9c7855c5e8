use std::time::{Duration, SystemTime};

use proptest::collection::vec;
use proptest::prelude::*;
use tempfile::TempDir;

use super::super::{CRC, names_in};
use super::*;

const MANIFEST: &str = "file a.1.incr.aof seq 1 type i\nfile a.2.incr.aof seq 2 type i\n";

fn encode(commands: &str) -> Vec<u8> {
    let encode = |line: &str| {
        let words = Vec::from_iter(line.split(' '));
        redis::Cmd::new().arg(words).get_packed_command()
    };
    commands.split_terminator("; ").flat_map(encode).collect()
}

/// The result of a start.
struct Repaired {
    dir: TempDir,
    contents: Vec<Vec<u8>>,
    sets: Vec<String>,
}

/// Repairs a single file, or two parts with a manifest.
fn repair_all(contents: &[&[u8]], repaired_at: Option<u64>, may_truncate: bool) -> Repaired {
    let dir = tempfile::tempdir().unwrap();
    let names = match contents {
        [_] => &["a"][..],
        _ => &["a.1.incr.aof", "a.2.incr.aof", "a.manifest"],
    };
    let time = SystemTime::UNIX_EPOCH + Duration::from_secs(1 << 30);
    let all = contents.iter().copied().chain([MANIFEST.as_bytes()]);
    for (name, content) in names.iter().zip(all) {
        let path = dir.path().join(name);
        fs::write(&path, content).unwrap();
        File::open(path).unwrap().set_modified(time).unwrap();
    }
    let files = DataFiles {
        dir: dir.path().to_owned(),
        files: names.iter().map(PathBuf::from).collect(),
        is_appended: true,
        snapshot: "dump.rdb".to_owned(),
    };
    let options = RepairOptions {
        repaired_at,
        may_truncate,
        torn_end: &dir.path().join("torn"),
    };
    files.repair(options).unwrap();
    assert_eq!(files.written_at(), Some(time));
    let read = |name: &&str| fs::read(dir.path().join(name)).unwrap();
    Repaired {
        contents: names[..contents.len()].iter().map(read).collect(),
        sets: names_in(&dir.path().join(ASIDE)).unwrap(),
        dir,
    }
}

fn repair(content: &[u8], repaired_at: Option<u64>) -> Repaired {
    repair_all(&[content], repaired_at, true)
}

fn snapshot(body: &[u8], has_checksum: bool) -> Vec<u8> {
    let bytes = [b"REDIS0009", body, b"\xff"].concat();
    let checksum = CRC.checksum(&bytes) * u64::from(has_checksum);
    [&bytes[..], &checksum.to_le_bytes()].concat()
}

/// A command or a transaction: the database and the value of each write.
type Unit = Vec<(u8, Vec<u8>)>;

fn units(databases: u8) -> impl Strategy<Value = Vec<Unit>> {
    let value = prop_oneof![
        vec(any::<u8>(), 0..12),
        Just(vec![0; 3]),
        Just(encode("MULTI")),
        Just(encode("EXEC; SELECT 0")),
    ];
    vec(vec((0..databases, value), 1..4), 1..5)
}

/// Returns what one run of a server writes for each unit. A version that `selects_inside` writes
/// its `MULTI` first.
fn run(units: &[Unit], selects_inside: bool) -> Vec<Vec<u8>> {
    let mut selected = None;
    let write = |unit: &Unit| {
        let (mut bytes, is_transaction) = (Vec::new(), unit.len() > 1);
        for (index, (database, value)) in unit.iter().enumerate() {
            let is_new = selected.replace(*database) != Some(*database);
            let mut framing = [
                is_new.then(|| format!("SELECT {database}")),
                (is_transaction && index == 0).then(|| "MULTI".to_owned()),
            ];
            framing.rotate_left(usize::from(selects_inside));
            bytes.extend(framing.iter().flatten().flat_map(|it| encode(it)));
            bytes.extend(redis::cmd("SET").arg("k").arg(value).get_packed_command());
        }
        bytes.extend(encode(if is_transaction { "EXEC" } else { "" }));
        bytes
    };
    units.iter().map(write).collect()
}

/// Returns the writes of a file with their databases. It must have only whole transactions.
fn load(file: &[u8]) -> Vec<(u64, &[u8])> {
    let (mut writes, mut database, mut is_open) = (Vec::new(), 0, false);
    let handle = |place: Range<u64>, command| match command {
        commands::Command::Multi => assert!(!std::mem::replace(&mut is_open, true)),
        commands::Command::Exec => assert!(std::mem::take(&mut is_open)),
        commands::Command::Select(it) => database = it,
        commands::Command::Write => {
            writes.push((database, &file[place.start as usize..place.end as usize]));
        }
    };
    let len = file.len() as u64;
    let end = commands::read(io::Cursor::new(file), 0..len, handle).unwrap();
    assert!(end == Some(len) && !is_open);
    writes
}

proptest! {
    #[test]
    fn a_file_that_is_torn_anywhere_keeps_exactly_its_complete_units(
        runs in vec(units(3), 1..3),
        selects_inside: bool,
        preamble in proptest::option::of((vec(any::<u8>(), 0..40), any::<bool>())),
        cut: proptest::sample::Index,
        zeros in prop_oneof![Just(0_usize), 0..20_usize, Just(9000_usize)],
    ) {
        let head = preamble.map_or(Vec::new(), |it| snapshot(&it.0, it.1));
        // Only Redis 6.2 appends to a snapshot.
        let selects_inside = selects_inside && head.is_empty();
        let units = Vec::from_iter(runs.iter().flat_map(|it| run(it, selects_inside)));
        let whole = units.concat();
        let cut = cut.index(whole.len() + 1);
        let ends = (0..=units.len()).map(|it| units[..it].concat().len());
        let complete = ends.filter(|it| *it <= cut).max().unwrap();
        let first = run(&runs[0], selects_inside).concat().len();
        let start = (head.len() + if cut > first { first } else { 0 }) as u64;
        let repaired = repair(&[&head, &whole[..cut], &vec![0; zeros]].concat(), Some(start));
        let commands = repaired.contents[0].strip_prefix(&head[..]).unwrap();
        let read = commands::read(io::Cursor::new(&whole), 0..cut as u64, |_, _| ()).unwrap();
        let has_one_database = runs.iter().flatten().flatten().all(|it| it.0 == runs[0][0][0].0);
        // A plain server leaves the same file if it continues in another database.
        let may_be_seam = read == Some(cut as u64) && zeros == 0 && !has_one_database
            && !(head.len() + cut).is_multiple_of(512);
        if may_be_seam && repaired.sets == ["ambiguous-1"] {
            prop_assert!(load(commands).starts_with(&load(&whole[..complete])));
        } else {
            prop_assert!(whole.starts_with(commands) && repaired.sets.is_empty());
            prop_assert_eq!(load(commands), load(&whole[..complete]));
        }
    }

    #[test]
    fn no_write_behind_a_seam_is_lost_and_a_half_is_applied_only_with_a_report(
        (before, after) in (1..4_u8).prop_flat_map(|it| (units(it), units(it))),
        selects_inside: bool,
        cut: proptest::sample::Index,
        torn_again in 0..10_usize,
    ) {
        let mut first = run(&before, selects_inside);
        let (last, second) = (first.pop().unwrap(), run(&after, selects_inside).concat());
        // A server removes only the incomplete command.
        let cut = 0..cut.index(last.len()) as u64;
        let kept = commands::read(io::Cursor::new(&last), cut, |_, _| ()).unwrap().unwrap();
        let (first, half) = (first.concat(), &last[..kept as usize]);
        let file = [&first, half, &second, &encode("DEL k")[..torn_again]].concat();
        let repaired = repair(&file, None);
        let (writes, expected) = (load(&repaired.contents[0]), [load(&first), load(&second)]);
        prop_assert!(writes.starts_with(&expected[0]) && writes.ends_with(&expected[1]));
        // With one database, the only doubt is whose `SELECT` follows the `MULTI`.
        let has_one_database = before.iter().chain(&after).flatten().all(|it| it.0 == 0);
        if has_one_database || repaired.sets != ["ambiguous-1"] {
            prop_assert_eq!(writes, expected.concat());
        }
        let again = repair(&repaired.contents[0], None);
        prop_assert!(again.contents == repaired.contents && again.sets.is_empty());
    }

    #[test]
    fn any_bytes_are_read(text in "([*$#][0-9]{0,21}|\r\n|MULTI|\0|x){0,20}") {
        prop_assert!(text.as_bytes().starts_with(&repair(text.as_bytes(), None).contents[0]));
    }
}

#[test]
fn each_sign_of_a_seam_is_read() {
    // The commands in brackets are removed.
    for (file, set) in [
        ("SELECT 0; [MULTI; A; ]SELECT 0; B; ", "seam-1"),
        (
            "SELECT 0; [MULTI; A; ]SELECT 1; B; MULTI; C; EXEC; ",
            "seam-1",
        ),
        ("[MULTI; SELECT 0; A; ]MULTI; SELECT 0; B; EXEC; ", "seam-1"),
        ("[MULTI; SELECT 0; A; ]SELECT 0; B; [MULTI; C; ]", "seam-1"),
        (
            "SELECT 0; [MULTI; A; ]SELECT 0; B; [MULTI; C; ]SELECT 0; D; ",
            "seam-1",
        ),
        ("SELECT 0; [MULTI; A; ]SELECT 1; B; ", "ambiguous-1"),
        ("SELECT 0; A; [MULTI; ]SELECT 0; B; ", "ambiguous-1"),
        // The run that wrote `C` has loaded `A`.
        (
            "SELECT 0; [MULTI; ]A; SELECT 0; MULTI; B; EXEC; SELECT 0; C; ",
            "ambiguous-1",
        ),
        // Redis 6.2 writes that if a rewrite begins in the transaction.
        ("SELECT 0; MULTI; A; SELECT 0; B; EXEC; ", ""),
        ("SELECT 0; [MULTI; A; SELECT 1; ]", ""),
    ] {
        let pieces = Vec::from_iter(file.split(['[', ']']));
        let kept = String::from_iter(pieces.iter().copied().step_by(2));
        let repaired = repair(&encode(&pieces.concat()), None);
        assert_eq!(repaired.contents, [encode(&kept)], "{file}");
        assert_eq!(repaired.sets.concat(), set, "{file}");
    }
}

#[test]
fn the_original_of_a_seam_and_the_bytes_of_a_torn_end_are_kept() {
    let file = encode("SELECT 0; MULTI; A; SELECT 1; B");
    let kept = |repaired: Repaired, name| fs::read(repaired.dir.path().join(name)).unwrap();
    assert_eq!(kept(repair(&file, None), "set-aside/ambiguous-1/a"), file);
    assert_eq!(
        kept(repair(&[&file[..], b"*1"].concat(), Some(0)), "torn"),
        [&encode("MULTI; A; SELECT 1; B")[..], b"*1"].concat()
    );
}

#[test]
fn a_run_that_no_start_has_recorded_keeps_its_writes() {
    let (before, file) = (
        encode("SELECT 0; A"),
        encode("SELECT 0; A; MULTI; SELECT 0; B"),
    );
    assert_eq!(
        repair(&file, Some(0)).contents,
        [encode("SELECT 0; A; SELECT 0; B")]
    );
    assert_eq!(repair(&file, Some(before.len() as u64)).contents, [before]);
    for torn in ["MULTI", "MULTI; A"] {
        let repaired = repair(&encode(&format!("SELECT 0; {torn}; SELECT 2; B")), Some(0));
        assert_eq!(repaired.contents, [encode("SELECT 0; SELECT 2; B")]);
        assert_eq!(repaired.sets, ["ambiguous-1"]);
    }
}

#[test]
fn a_transaction_that_is_cut_between_two_commands_at_a_sector_is_removed() {
    let before = encode("SELECT 0; A");
    for torn in ["MULTI; SELECT 1", "MULTI; B; SELECT 1"] {
        let file = |size| encode(&format!("SELECT 0; A; {torn}; C {}", "v".repeat(size)));
        let file = (1..4096).map(file).find(|it| it.len() == 4096).unwrap();
        let repaired = repair(&file, Some(0));
        assert_eq!(repaired.contents[0], before);
        assert!(repaired.sets.is_empty());
    }
}

#[test]
fn a_transaction_of_any_size_is_removed() {
    let whole = [b"#TS:17\r\n", &encode("SELECT 0; A")[..]].concat();
    let write = encode(&format!("SET k {}", "v".repeat(1 << 20)));
    let file = [
        &whole[..],
        &encode("MULTI"),
        &write.repeat(70),
        &write[..99],
    ]
    .concat();
    assert!(repair(&file, None).contents == [whole]);
}

#[test]
fn a_value_that_looks_like_the_end_of_a_snapshot_is_none() {
    let bait = [&b"\xff"[..], &[0; 8], &encode("SELECT 0; MULTI")].concat();
    // The real end lies on each side of the border between two blocks.
    for padding in (262_080..262_100).step_by(3) {
        let head = snapshot(&[&bait[..], &vec![b'x'; padding]].concat(), true);
        let whole = [head, encode("SELECT 0; A")].concat();
        let file = [&whole[..], &encode("MULTI; B"), b"*1"].concat();
        assert!(repair(&file, None).contents == [whole], "{padding}");
    }
}

#[test]
fn only_the_last_part_with_commands_is_truncated_but_each_loses_its_seams() {
    let [whole, torn, seam, closed] = [
        "SELECT 0; A",
        "SELECT 0; A; MULTI; B",
        "SELECT 0; MULTI; B; SELECT 0; A",
        "SELECT 0; SELECT 0; A",
    ]
    .map(encode);
    let repair = |parts: [&[u8]; 2]| repair_all(&parts, None, true).contents;
    assert_eq!(repair([&torn, b"\0\0"]), [&whole[..], b""]);
    assert_eq!(repair([&torn, &whole]), [&torn[..], &whole]);
    assert_eq!(repair([&seam, &torn]), [closed, whole]);
}

#[test]
fn other_damage_and_a_forbidden_truncation_are_left_to_the_server() {
    let torn = encode("SELECT 0; MULTI; A");
    for damaged in [
        [&torn[..], b"\0\0*1\r\n"].concat(),
        b"REDIS0009\xfa".to_vec(),
    ] {
        assert_eq!(repair(&damaged, None).contents, [damaged]);
    }
    let padded = [&torn[..], b"\0"].concat();
    assert_eq!(repair_all(&[&padded], None, false).contents, [torn]);
}
