//! Lists.

use crate::command::Blocking;
use crate::command::row::{ALL_BUT_LAST, COUNTED, KEY, Row, SCRIPT, TWO, blocking, read, write};

pub(super) const LISTS: &[Row] = &[
    blocking("BLMOVE", 6, TWO, Blocking::BlMove),
    blocking("BLMPOP", -5, SCRIPT, Blocking::BlmPop),
    blocking("BLPOP", -3, ALL_BUT_LAST, Blocking::BlPop),
    blocking("BRPOP", -3, ALL_BUT_LAST, Blocking::BrPop),
    blocking("BRPOPLPUSH", 4, TWO, Blocking::BrPopLPush),
    read("LINDEX", 3, KEY),
    write("LINSERT", 5, KEY),
    read("LLEN", 2, KEY),
    write("LMOVE", 5, TWO),
    write("LMPOP", -4, COUNTED),
    write("LPOP", -2, KEY),
    read("LPOS", -3, KEY),
    write("LPUSH", -3, KEY),
    write("LPUSHX", -3, KEY),
    read("LRANGE", 4, KEY),
    write("LREM", 4, KEY),
    write("LSET", 4, KEY),
    write("LTRIM", 4, KEY),
    write("RPOP", -2, KEY),
    write("RPOPLPUSH", 3, TWO),
    write("RPUSH", -3, KEY),
    write("RPUSHX", -3, KEY),
];
