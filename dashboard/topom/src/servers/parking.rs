//! Decides what a server's note says about its next start as a master
//! (`docs/design/0045-parked-masters.md`).

use codis_core::server_settings::{
    NOTE_SETTING, PARKS_WORD, STALE_SETTING, STALE_WORD, has_word, replace_word,
};

/// Returns the settings to send to a server with this note, in order. It `is_serving` if it is a
/// master, or has a link to one.
pub fn changes(note: &str, parks: bool, is_serving: bool) -> Vec<(&'static str, String)> {
    let (mut changes, mut next) = (Vec::new(), note.to_owned());
    if is_serving && has_word(note, STALE_WORD) {
        // The word goes last, so that an interrupted change is repeated.
        changes.push((STALE_SETTING, "yes".to_owned()));
        next = replace_word(&next, STALE_WORD, None);
    }
    if parks != has_word(note, PARKS_WORD) {
        next = replace_word(&next, PARKS_WORD, parks.then_some(PARKS_WORD));
    }
    changes.extend((next != note).then_some((NOTE_SETTING, next)));
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_note_keeps_its_other_words_and_reads_return_only_after_the_parking() {
        let note = |text: &str| (NOTE_SETTING, text.to_owned());
        assert_eq!(changes("a", true, true), [note("a codis-parks")]);
        assert_eq!(changes("codis-parks a", true, true), []);
        let parked = "codis-parks codis-stale";
        assert_eq!(changes(parked, true, false), []);
        assert_eq!(changes(parked, false, false), [note("codis-stale")]);
        let reads = (STALE_SETTING, "yes".to_owned());
        assert_eq!(changes(parked, true, true), [reads, note("codis-parks")]);
    }
}
