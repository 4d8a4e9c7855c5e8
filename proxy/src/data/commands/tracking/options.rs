//! The options of `CLIENT TRACKING ON`. Errors have the words of Redis where it has them.

use bytes::Bytes;

use crate::data::jobs::tracking::NAME_BYTES_MAX;

/// Prefixes of one client.
const PREFIXES_MAX: usize = 256;

const ONE_REDIRECT: &str = "ERR A client can only redirect to a single other client";
const SYNTAX: &str = "ERR syntax error";

/// Which keys are tracked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    /// Those of every read.
    All,
    OptIn,
    OptOut,
    /// Those with a prefix, whether they were read or not.
    Broadcast,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Options {
    pub mode: Mode,
    pub is_no_loop: bool,
    /// The id of the client that receives the invalidations.
    pub redirect: Option<i64>,
    /// Sorted. Not empty in `BCAST` mode.
    pub prefixes: Vec<Bytes>,
}

impl Options {
    /// Parses the words after `ON`. `before` has the options if tracking is already on.
    pub(super) fn parse<'a>(
        mut words: impl Iterator<Item = &'a [u8]>,
        before: Option<&Self>,
    ) -> Result<Self, String> {
        let (mut is_broadcast, mut is_in, mut is_out, mut is_no_loop) = Default::default();
        let (mut prefixes, mut redirect) = (Vec::new(), None);
        while let Some(word) = words.next() {
            match &word.to_ascii_uppercase()[..] {
                b"BCAST" => is_broadcast = true,
                b"OPTIN" => is_in = true,
                b"OPTOUT" => is_out = true,
                b"NOLOOP" => is_no_loop = true,
                b"PREFIX" => prefixes.push(Bytes::copy_from_slice(words.next().ok_or(SYNTAX)?)),
                b"REDIRECT" => {
                    if redirect
                        .replace(client_id(words.next().ok_or(SYNTAX)?)?)
                        .is_some()
                    {
                        return Err(ONE_REDIRECT.to_owned());
                    }
                }
                _ => return Err(SYNTAX.to_owned()),
            }
        }
        let mode = match (is_broadcast, is_in, is_out) {
            (false, ..) if !prefixes.is_empty() => {
                Err("ERR PREFIX option requires BCAST mode to be enabled")
            }
            (false, false, false) => Ok(Mode::All),
            (false, true, false) => Ok(Mode::OptIn),
            (false, false, true) => Ok(Mode::OptOut),
            (true, false, false) => Ok(Mode::Broadcast),
            (true, ..) => Err("ERR OPTIN and OPTOUT are not compatible with BCAST"),
            (false, true, true) => Err("ERR You can't specify both OPTIN mode and OPTOUT mode"),
        }?;
        check_switch(before.map_or(mode, |it| it.mode), mode)?;
        if prefixes.iter().any(|it| it.len() > NAME_BYTES_MAX) {
            return Err(format!(
                "ERR a prefix may have {NAME_BYTES_MAX} bytes: use a shorter one"
            ));
        }
        let existing = before.map_or(&[][..], |it| &it.prefixes);
        check_prefixes(&prefixes, existing)?;
        if is_broadcast && prefixes.is_empty() {
            prefixes.push(Bytes::new());
        }
        prefixes.extend_from_slice(existing);
        prefixes.sort();
        prefixes.dedup();
        Ok(Self {
            mode,
            is_no_loop,
            redirect,
            prefixes,
        })
    }
}

fn client_id(word: &[u8]) -> Result<i64, &'static str> {
    let id = std::str::from_utf8(word)
        .ok()
        .and_then(|it| it.parse().ok());
    id.ok_or("ERR value is not an integer or out of range")
}

fn check_switch(before: Mode, after: Mode) -> Result<(), String> {
    let (name, states) = match (before, after) {
        (Mode::Broadcast, Mode::Broadcast) => return Ok(()),
        (Mode::Broadcast, _) | (_, Mode::Broadcast) => ("BCAST", " on/off"),
        (Mode::OptIn, Mode::OptOut) | (Mode::OptOut, Mode::OptIn) => ("OPTIN/OPTOUT", ""),
        _ => return Ok(()),
    };
    Err(format!(
        "ERR You can't switch {name} mode{states} before disabling tracking for this client, and \
         then re-enabling it with a different mode."
    ))
}

fn check_prefixes(new: &[Bytes], existing: &[Bytes]) -> Result<(), String> {
    if new.len() + existing.len() > PREFIXES_MAX {
        return Err(format!("ERR a client may track {PREFIXES_MAX} prefixes"));
    }
    for (index, prefix) in new.iter().enumerate() {
        let overlaps = |other: &&Bytes| other.starts_with(prefix) || prefix.starts_with(other);
        let others = [
            ("an existing", existing),
            ("another provided", &new[index + 1..]),
        ];
        for (kind, others) in others {
            if let Some(other) = others.iter().find(overlaps) {
                let [prefix, other] = [prefix, other].map(|it| String::from_utf8_lossy(it));
                return Err(format!(
                    "ERR Prefix '{prefix}' overlaps with {kind} prefix '{other}'. Prefixes for a \
                     single client must not overlap."
                ));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::default()
        })]

        /// A server would reject the connection of a feed with overlapping prefixes.
        #[test]
        fn accepted_prefixes_never_overlap(
            lines in prop::collection::vec(
                "(bcast |optin |noloop |redirect [1x] |prefix [ab]{1,2} ){0,4}",
                1..4,
            )
        ) {
            let mut options = None;
            for line in &lines {
                let words = line.split_whitespace().map(str::as_bytes);
                options = Options::parse(words, options.as_ref()).ok().or(options);
            }
            if let Some(Options { mode, prefixes, .. }) = options {
                prop_assert_eq!(mode == Mode::Broadcast, !prefixes.is_empty());
                let is_apart = |it: &[Bytes]| it[0].is_empty() || !it[1].starts_with(&it[0]);
                prop_assert!(prefixes.windows(2).all(is_apart));
            }
        }
    }
}
