//! Tests of a process that dies or stalls in the middle of a commit.

use std::fs;
use std::time::Duration;

use super::super::note;
use super::*;

/// Short, so that a stalled process is replaced quickly.
const LEASE: Duration = Duration::from_millis(200);

fn open(root: &Path) -> Tree {
    Tree::open(root, LEASE).unwrap()
}

fn tree() -> (tempfile::TempDir, Tree) {
    let root = tempfile::tempdir().unwrap();
    let tree = open(root.path());
    (root, tree)
}

fn put<'a>(path: &'a str, value: &'a [u8]) -> Write<'a> {
    Write {
        path,
        expected: Expected::Anything,
        value: Some(value),
    }
}

fn delete(path: &str) -> Write<'_> {
    Write {
        path,
        expected: Expected::Anything,
        value: None,
    }
}

fn commit(tree: &Tree, writes: &[Write<'_>]) -> Commit {
    Request::of("commit", writes, &[]).stage(tree).unwrap()
}

fn run(tree: &Tree, writes: &[Write<'_>]) -> Result<(), Error> {
    let commit = Request::of("commit", writes, &[]).stage(tree)?;
    commit.run(&tree.enter()?)
}

fn held(tree: &Tree, path: &str) -> Option<String> {
    let value = tree.read(path).unwrap();
    value.map(|value| String::from_utf8(value).unwrap())
}

/// Journals a commit that writes `/d/a` and `/d/b` and deletes `/d/gone`, without applying it.
fn interrupted(locked: &StoreGuard<'_>) -> Journal {
    let names = ["a", "b"].map(|value| {
        let staged = locked.stage(value.as_bytes()).unwrap();
        let name = staged.name();
        staged.keep();
        name
    });
    let [first, second] = names;
    let put = |path: &str, staged| Step::Put {
        path: path.to_owned(),
        staged,
    };
    let steps = vec![
        put("/d/a", first),
        put("/d/b", second),
        Step::Delete {
            path: "/d/gone".to_owned(),
        },
    ];
    let staging = locked.own_staging().unwrap().to_owned();
    let journal = Journal { staging, steps };
    write_down(locked, &journal).unwrap();
    journal
}

fn do_some(locked: &StoreGuard<'_>, journal: &Journal, some: usize) {
    let staging = &journal.staging;
    for step in journal.steps.iter().take(some) {
        match step {
            Step::Put { path, staged } => {
                let staged = locked.staging.dir(staging).join(staged);
                assert!(locked.shift(staging, &staged, &locked.file(path)).unwrap());
            }
            Step::Delete { path } => assert!(locked.remove_unsynced(staging, path).unwrap()),
        }
    }
}

/// Counts the files in the staging directories of all processes.
fn staged_files(tree: &Tree) -> usize {
    let dirs = fs::read_dir(tree.root().join("temp")).unwrap();
    let files = dirs.flat_map(|staging| fs::read_dir(staging.unwrap().path()).unwrap());
    files.count()
}

fn assert_done(tree: &Tree) {
    assert_eq!(held(tree, "/d/a").as_deref(), Some("a"));
    assert_eq!(held(tree, "/d/b").as_deref(), Some("b"));
    assert_eq!(held(tree, "/d/gone"), None);
    assert!(!journal_file(tree).exists(), "the journal is done with");
    assert_eq!(staged_files(tree), 0, "nothing is left behind");
}

/// The next process to lock the store completes the commit, however many steps were applied.
#[test]
fn a_commit_that_was_cut_is_finished_by_the_next_one() {
    for done in 0..=3 {
        let (root, tree) = tree();
        run(&tree, &[put("/d/gone", b"old")]).unwrap();
        let locked = tree.enter().unwrap();
        let journal = interrupted(&locked);
        do_some(&locked, &journal, done);
        drop(locked);
        let other = open(root.path());
        assert_done(&other);
        drop(other.enter().unwrap());
    }
}

#[test]
fn a_store_that_is_opened_finishes_the_last_commit() {
    let (root, tree) = tree();
    run(&tree, &[put("/d/gone", b"old")]).unwrap();
    interrupted(&tree.enter().unwrap());
    assert_done(&open(root.path()));
}

/// Recovery can be repeated: each process that dies during it has moved the staging directory
/// again.
#[test]
fn a_commit_is_finished_by_the_second_who_tries() {
    let (root, tree) = tree();
    run(&tree, &[put("/d/gone", b"old")]).unwrap();
    let journal = interrupted(&tree.enter().unwrap());
    let first = tree.staging.take_away(&journal.staging).unwrap();
    assert!(first.is_some_and(|first| first != journal.staging));
    assert_done(&open(root.path()));
}

/// A commit has no effect until its journal is in place.
#[test]
fn a_commit_that_was_not_written_down_was_not_made() {
    let (root, tree) = tree();
    let both = [put("/d/a", b"a"), put("/d/b", b"b")];
    std::mem::forget(commit(&tree, &both));
    let again = open(root.path());
    assert_eq!(held(&again, "/d/a"), None);
    assert_eq!(held(&again, "/d/b"), None);
}

/// No process may use the store while its journal cannot be parsed.
#[test]
fn a_journal_that_cannot_be_read_closes_the_store() {
    let (_root, tree) = tree();
    fs::write(journal_file(&tree), b"[{\"move\":{}}]").unwrap();
    let told = tree.enter().map(drop).unwrap_err().to_string();
    assert!(told.contains("journal"), "{told}");
}

#[test]
fn what_was_staged_for_a_refused_commit_is_removed() {
    let (_root, tree) = tree();
    let write = Write {
        path: "/d/a",
        expected: Expected::Value(b"else"),
        value: Some(b"a"),
    };
    let both = [put("/d/b", b"b"), write];
    run(&tree, &both).unwrap_err();
    assert_eq!(staged_files(&tree), 0);
    assert!(!journal_file(&tree).exists());
}

#[test]
fn deletions_alone_are_a_commit_too() {
    let (_root, tree) = tree();
    run(&tree, &[put("/d/a", b"a"), put("/d/b", b"b")]).unwrap();
    let again = open(tree.root());
    run(&again, &[delete("/d/a"), delete("/d/b")]).unwrap();
    assert_eq!(tree.list("/d").unwrap(), Vec::<String>::new());
    assert_eq!(staged_files(&tree), 0);
}

/// A stalled process loses the store after a short wait. Its later changes fail with an error.
#[test]
fn a_stalled_holder_is_taken_over_and_changes_nothing_later() {
    let (root, stalled) = tree();
    run(&stalled, &[put("/d/a", b"old"), put("/d/b", b"old")]).unwrap();
    let several = commit(&stalled, &[put("/d/a", b"late"), put("/d/b", b"late")]);
    let single = commit(&stalled, &[put("/d/a", b"late")]);
    let locked = stalled.enter().unwrap();

    let other = open(root.path());
    let began = std::time::Instant::now();
    run(&other, &[put("/d/a", b"new"), put("/d/b", b"new")]).unwrap();
    assert!(began.elapsed() > LEASE, "it is waited for");

    let taken = |outcome: Result<(), Error>| {
        let error = outcome.unwrap_err();
        assert!(matches!(error, Error::Taken { .. }), "{error}");
    };
    taken(locked.check());
    taken(several.run(&locked));
    taken(single.run(&locked));
    taken(locked.remove("/d/a"));
    taken(locked.stage(b"late").map(drop));
    assert_eq!(held(&other, "/d/a").as_deref(), Some("new"));
    assert_eq!(held(&other, "/d/b").as_deref(), Some("new"));
    drop(locked);

    run(&stalled, &[put("/d/a", b"later")]).unwrap();
    assert_eq!(held(&other, "/d/a").as_deref(), Some("later"));
}

/// Another process completes the commit. The stalled process reports success, and does not touch
/// that process's next journal.
#[test]
fn a_process_stalled_in_a_journaled_commit_finds_it_done() {
    for done in 0..=3 {
        let (root, stalled) = tree();
        run(&stalled, &[put("/d/gone", b"old")]).unwrap();
        let locked = stalled.enter().unwrap();
        let journal = interrupted(&locked);
        do_some(&locked, &journal, done);

        let other = open(root.path());
        let next = other.enter().unwrap();
        assert_done(&other);
        other.staging.prepare().unwrap();
        drop(next);
        let next = other.enter().unwrap();
        let theirs = interrupted(&next);
        let late = carry_out(&locked, &journal.staging, &journal.steps);
        assert!(matches!(late, Err(Error::Taken { .. })), "{late:?}");
        assert!(
            journal_file(&other).exists(),
            "it belongs to the other process"
        );
        carry_out(&next, &theirs.staging, &theirs.steps).unwrap();
        assert_done(&other);
    }
}

/// A busy process is not mistaken for a stalled one, however many others wait.
#[test]
fn a_busy_holder_is_never_taken_over() {
    let (root, busy) = tree();
    run(&busy, &[put("/d/a", b"0")]).unwrap();
    std::thread::scope(|scope| {
        let others: Vec<_> = (0..3)
            .map(|_| {
                scope.spawn(|| {
                    let other = open(root.path());
                    (0..20).for_each(|_| run(&other, &[put("/d/o", b"x")]).unwrap());
                })
            })
            .collect();
        while !others.iter().all(|other| other.is_finished()) {
            let locked = busy.enter().unwrap();
            std::thread::sleep(LEASE / 10);
            locked.check().unwrap();
        }
    });
}

/// A dead process leaves its note, which must not make the next holder look stalled.
#[test]
fn the_note_of_a_dead_process_is_not_a_stall() {
    let (root, tree) = tree();
    let old = note::LockOwner::new("nobody's", "1".to_owned());
    fs::write(&tree.lock_file, old.text()).unwrap();
    run(&tree, &[put("/d/a", b"a")]).unwrap();
    let left = fs::read(&tree.lock_file).unwrap();
    assert_eq!(
        left, b"",
        "the file is empty while no process holds the lock"
    );
    drop(root);
}
