//! Writes the backup of three quiet groups without waiting for its time to pass.

use std::collections::BTreeSet;
use std::io::Write as _;

use codis_backup::catalog::Catalog;
use codis_backup::history::History;
use codis_backup::index::{Part, Tail};
use codis_core::api::{Cut, GroupCut, Sequence};
use codis_core::resp::encode_command;
use codis_core::slot::SlotId;

use super::super::catalog::Depth;
use super::super::reader::Reader;
use super::*;

const SLOTS: [(u16, u16); 3] = [(0, 341), (342, 682), (683, 1023)];
const START_MS: i64 = 1_700_000_000_000;
const EMPTY_SNAPSHOT: &[u8] = b"REDIS0009\xff\0\0\0\0\0\0\0\0";

struct Generator {
    spool: Spool,
    streams: [Vec<u8>; 3],
    /// The half seconds so far.
    ticks: u64,
}

impl Generator {
    fn cut(&self) -> Cut {
        let group = |(id, (slots, stream)): (u32, (_, &Vec<u8>))| {
            (
                id,
                GroupCut {
                    slots: vec![slots],
                    offset: stream.len() as u64,
                    ..GroupCut::default()
                },
            )
        };
        Cut {
            time_ms: START_MS + self.ticks.cast_signed() * 500,
            sequence: Sequence::new(1, self.ticks * 500_000),
            groups: (1..)
                .zip(SLOTS.into_iter().zip(&self.streams))
                .map(group)
                .collect(),
            ..Cut::default()
        }
    }

    /// Adds the hellos of three sentinels every 2 s, and increments one key each second.
    fn tick(&mut self) -> Cut {
        self.ticks += 1;
        for (stream, (first, last)) in self.streams.iter_mut().zip(SLOTS) {
            if let sentinel @ 1.. = self.ticks % 4 {
                let id = digest_of(&[sentinel as u8]).1;
                let hello = format!("10.0.0.{sentinel},26379,{id},7,demo-1,10.0.0.9,6379,7,{id}");
                encode_command(stream, &["PUBLISH", "__sentinel__:hello", &hello]);
            }
            if self.ticks.is_multiple_of(2)
                && (first..=last).contains(&SlotId::of_key(b"seconds").get())
            {
                encode_command(stream, &["INCR", "seconds"]);
            }
        }
        self.cut()
    }

    fn piece(&self, group: u32, start: u64, bytes: &[u8]) -> Piece {
        let (mut file, path) = self.spool.file().unwrap();
        file.write_all(bytes).unwrap();
        let part = Part::new(group, "base".to_owned(), start);
        Piece {
            path,
            part,
            digest: None,
            charge: self.spool.charge(),
        }
    }

    async fn begin(target: &Target) -> (Self, Writer) {
        let spool = Spool::near(target, u64::MAX).unwrap();
        let own = Self {
            spool,
            streams: Default::default(),
            ticks: 0,
        };
        let mut manifest = Catalog::default().begin("demo", "generated", &own.cut());
        let pieces = [1, 2, 3].map(|group| {
            let mut piece = own.piece(group, 0, EMPTY_SNAPSHOT);
            piece.part.keys = Some(0);
            manifest.tails.insert(
                group,
                Tail::new("base".to_owned(), History::new(String::new(), 0)),
            );
            piece
        });
        manifest.add(&own.cut());
        (
            own,
            Writer::begin(target, manifest, &Value::Null, &pieces)
                .await
                .unwrap(),
        )
    }

    /// Appends segments of 4 s, and merges after every second one, as a follower does.
    async fn append(&mut self, (target, writer): (&Target, &mut Writer), segments: u64) {
        for number in 1..=segments {
            let (cuts, mut index, mut pieces) = (
                [(); 8].map(|()| self.tick()),
                writer.last.next(),
                Vec::new(),
            );
            for ((group, tail), stream) in index.tails.iter_mut().zip(&self.streams) {
                let start = std::mem::replace(&mut tail.history.offset, stream.len() as u64);
                let mut piece = self.piece(*group, start, &stream[start as usize..]);
                piece.part.end = tail.history.offset;
                pieces.push(piece);
            }
            index.add_cuts(&cuts, &BTreeSet::new());
            let segment = writer
                .prepare(&self.spool, index, pieces, None)
                .await
                .unwrap();
            writer.append(target, &segment).await.unwrap();
            assert!(!writer.last.has_outgrown(&writer.manifest));
            if number % 2 == 0 {
                let listed = catalog::segments(target, &format!("{}/", writer.id))
                    .await
                    .unwrap();
                merge(target, &writer.id, &listed).await.unwrap();
            }
        }
    }
}

#[tokio::test]
async fn a_reader_continues_when_its_segments_are_merged() {
    let folder = tempfile::tempdir().unwrap();
    let target = &Target::open(folder.path().to_str().unwrap()).unwrap();
    let (mut generator, mut writer) = Generator::begin(target).await;
    generator.append((target, &mut writer), 148).await;
    let catalog = catalog::read(target, Depth::All).await.unwrap();
    let reader = Reader::new(target, &catalog.backups[0], (0, START_MS + 500_700));
    let cut = reader.cut().await.unwrap();
    assert_eq!(cut.time_ms, START_MS + 500_500);
    let (place, mut read) = (&cut.groups[&2], Vec::new());
    let sink = async |bytes: &[u8]| {
        if read.is_empty() {
            generator.append((target, &mut writer), 6).await;
        }
        Ok(read.write_all(bytes)?)
    };
    reader.stream((2, place), sink).await.unwrap();
    assert!(read == generator.streams[1][..place.offset as usize]);
    assert_eq!(reader.cut().await.unwrap(), cut);
    let left = catalog::segments(target, &catalog.backups[0].prefix)
        .await
        .unwrap();
    assert_eq!(
        (left.count(), left.usable.len(), left.merged.len()),
        (154, 5, 0)
    );
}

#[tokio::test]
#[ignore = "make bench-backups"]
async fn a_day_has_few_files() {
    let folder = tempfile::tempdir().unwrap();
    let name = std::env::var("CODIS_TEST_TARGET").unwrap_or(folder.path().display().to_string());
    let target = &Target::open(&name).unwrap();
    let (mut generator, mut writer) = Generator::begin(target).await;
    generator.append((target, &mut writer), 86_400 / 4).await;
    let backup = catalog::read(target, Depth::All)
        .await
        .unwrap()
        .backups
        .remove(0);
    assert_eq!(
        (backup.spans().len(), backup.last.elapsed_ms),
        (1, 86_400_000)
    );
    assert!(backup.segments.usable.len() < 300);
}
