//! Scripts and functions.

use crate::command::row::{Row, SCRIPT, masters, parts, read, read_master, special, write};
use crate::command::{Access, Function, Masters, Script, Special};

pub(super) const SCRIPTS: &[Row] = &[
    write("EVAL", -3, SCRIPT),
    write("EVALSHA", -3, SCRIPT),
    read_master("EVALSHA_RO", -3, SCRIPT),
    read_master("EVAL_RO", -3, SCRIPT),
    write("FCALL", -3, SCRIPT),
    read("FCALL_RO", -3, SCRIPT),
    parts("FUNCTION", -2, &FUNCTION),
    parts("SCRIPT", -2, &PARTS),
];

const PARTS: [Row; 4] = [
    everywhere("EXISTS", -3, Script::Exists),
    everywhere("FLUSH", -2, Script::Flush),
    masters("KILL", 2, Masters::Kill),
    everywhere("LOAD", 3, Script::Load),
];

const fn everywhere(name: &'static str, arity: i8, part: Script) -> Row {
    special(name, arity, Access::Write, Special::Script(part))
}

const FUNCTION: [Row; 8] = [
    function("DELETE", 3, Access::Write, Function::Delete),
    function("DUMP", 2, Access::ReadMaster, Function::Dump),
    function("FLUSH", -2, Access::Write, Function::Flush),
    masters("KILL", 2, Masters::Kill),
    function("LIST", -2, Access::ReadMaster, Function::List),
    function("LOAD", -3, Access::Write, Function::Load),
    function("RESTORE", -3, Access::Write, Function::Restore),
    function("STATS", 2, Access::ReadMaster, Function::Stats),
];

const fn function(name: &'static str, arity: i8, access: Access, part: Function) -> Row {
    special(name, arity, access, Special::Function(part))
}
