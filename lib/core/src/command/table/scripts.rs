//! Scripts and functions.

use crate::command::row::{Row, SCRIPT, parts, read, read_master, refuse, special, write};
use crate::command::{Access, Script, Special};

/// Scripts and functions.
pub(super) const SCRIPTS: &[Row] = &[
    write("EVAL", -3, SCRIPT),
    write("EVALSHA", -3, SCRIPT),
    read_master("EVALSHA_RO", -3, SCRIPT),
    read_master("EVAL_RO", -3, SCRIPT),
    write("FCALL", -3, SCRIPT),
    read("FCALL_RO", -3, SCRIPT),
    refuse("FUNCTION"),
    parts("SCRIPT", -2, &PARTS),
];

const PARTS: [Row; 3] = [
    everywhere("EXISTS", -3, Script::Exists),
    everywhere("FLUSH", -2, Script::Flush),
    everywhere("LOAD", 3, Script::Load),
];

const fn everywhere(name: &'static str, arity: i8, part: Script) -> Row {
    special(name, arity, Access::Write, Special::Script(part))
}
