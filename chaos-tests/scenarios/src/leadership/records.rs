//! What the coordinator holds, to see who changes it.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;

use anyhow::Context as _;
use codis_core::json;
use codis_core::records::LeaderRecord;

/// Every record, by its path.
pub(crate) type Records = BTreeMap<String, Vec<u8>>;

/// Reads all records of the cluster with this state directory. Records that are deleted meanwhile
/// are omitted.
pub(crate) fn read(state: &Path) -> anyhow::Result<Records> {
    let root = state.join("coordinator").join("data");
    let mut records = Records::new();
    read_dir(&root, &root, &mut records).with_context(|| format!("list {}", root.display()))?;
    Ok(records)
}

fn read_dir(root: &Path, dir: &Path, records: &mut Records) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        let done = if path.is_dir() {
            read_dir(root, &path, records)
        } else {
            let name = path.strip_prefix(root).unwrap_or(&path).display();
            fs::read(&path).map(|text| drop(records.insert(name.to_string(), text)))
        };
        match done {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            done => done?,
        }
    }
    Ok(())
}

/// Whether some group has keys of a slot that are still to be deleted.
pub(crate) fn have_outdated_keys(state: &Path) -> bool {
    let is_listed = |records: Records| {
        let mut actions = records
            .iter()
            .filter(|(path, _)| path.ends_with("ha/slot-action"));
        actions.any(|(_, text)| String::from_utf8_lossy(text).contains("copies"))
    };
    read(state).is_ok_and(is_listed)
}

/// Returns the paths of the records that were created, deleted or changed.
fn changed(before: &Records, after: &Records) -> Vec<String> {
    let paths = before.keys().chain(after.keys());
    let mut changed: Vec<_> = paths
        .filter(|path| before.get(*path) != after.get(*path))
        .cloned()
        .collect();
    changed.sort_unstable();
    changed.dedup();
    changed
}

/// Like [`changed`], without the audit log of the dashboard that leads. That one also records
/// calls that change nothing, such as those that waited at a frozen predecessor.
pub(crate) fn changed_by_others(before: &Records, after: &Records) -> Vec<String> {
    let leader = after.iter().find(|(path, _)| path.ends_with("ha/leader"));
    let leader = leader.and_then(|(_, text)| json::decode::<LeaderRecord>(text).ok());
    let is_sheet = |path: &str| path.contains("/ha/audit/");
    // A sheet's name ends with the beginning of its writer's token.
    let is_own = |path: &str| {
        let owner = path.rsplit_once('-').filter(|_| is_sheet(path));
        (owner.zip(leader.as_ref())).is_some_and(|((_, owner), it)| it.token.starts_with(owner))
    };
    let mut changed = changed(before, after);
    // The first sheet of a leader replaces the last one of its predecessor.
    let has_new = (changed.iter()).any(|path| is_own(path) && !before.contains_key(path));
    let is_replaced = |path: &str| has_new && is_sheet(path) && !after.contains_key(path);
    changed.retain(|path| !is_own(path) && !is_replaced(path));
    changed
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(pairs: &[(&str, &str)]) -> Records {
        let pairs = pairs.iter();
        pairs
            .map(|(path, text)| ((*path).to_owned(), text.as_bytes().to_vec()))
            .collect()
    }

    #[test]
    fn only_the_audit_log_of_the_leader_is_left_out() {
        let leader =
            r#"{"term":2,"token":"bb11","admin_addr":"","since":"","pid":1,"start_time":""}"#;
        let (leader, old) = (("p/ha/leader", leader), ("p/ha/audit/1-aa", "1"));
        let before = of(&[leader, old]);
        let changed = |after: &[(&str, &str)]| changed_by_others(&before, &of(after));
        assert!(changed(&[leader, ("p/ha/audit/2-bb", "")]).is_empty());
        assert_eq!(changed(&[leader]), [old.0]);
        for path in ["p/ha/audit/2-aa", "p/group/group-bb"] {
            assert_eq!(changed(&[leader, old, (path, "")]), [path]);
        }
    }

    #[test]
    fn every_kind_of_change_is_seen_once() {
        let before = of(&[("a", "1"), ("b", "1"), ("c", "1")]);
        let after = of(&[("a", "1"), ("b", "2"), ("d", "1")]);
        assert_eq!(changed(&before, &after), ["b", "c", "d"]);
        assert!(changed(&before, &before).is_empty());
    }

    #[test]
    fn records_are_found_at_any_depth() {
        let state = tempfile::tempdir().unwrap();
        let dir = state.path().join("coordinator/data/codis3/p");
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("topom"), "x").unwrap();
        let found = read(state.path()).unwrap();
        assert_eq!(found["codis3/p/topom"], b"x");
        assert!(read(Path::new("/nowhere")).is_err());
    }

    #[test]
    fn a_record_that_goes_while_it_is_read_is_not_there() {
        let state = tempfile::tempdir().unwrap();
        let data = state.path().join("coordinator/data");
        fs::create_dir_all(data.join("p")).unwrap();
        std::os::unix::fs::symlink("gone", data.join("p/topom")).unwrap();
        assert_eq!(read(state.path()).unwrap(), Records::new());
    }
}
