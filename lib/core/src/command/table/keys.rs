//! Commands for keys of any type.

use crate::command::row::{
    ALL, KEY, KEY_2, NONE, Row, SORT, SORT_RO, TWO, databases, keyspace, parts, read, read_master,
    refuse, split, write,
};
use crate::command::{Access, Databases, Keyspace, Split};

/// Keys of any type.
pub(super) const KEYS: &[Row] = &[
    databases("COPY", -3, TWO, Databases::Copy),
    split("DEL", -2, Access::Write, Split::Del, ALL),
    read("DUMP", 2, KEY),
    split("EXISTS", -2, Access::Read, Split::Exists, ALL),
    write("EXPIRE", -3, KEY),
    write("EXPIREAT", -3, KEY),
    read("EXPIRETIME", 2, KEY),
    keyspace("KEYS", 2, Access::ReadMaster, Keyspace::Keys),
    refuse("MIGRATE"),
    databases("MOVE", 3, KEY, Databases::Move),
    parts("OBJECT", -2, &OBJECT),
    write("PERSIST", 2, KEY),
    write("PEXPIRE", -3, KEY),
    write("PEXPIREAT", -3, KEY),
    read("PEXPIRETIME", 2, KEY),
    read("PTTL", 2, KEY),
    keyspace("RANDOMKEY", 1, Access::ReadMaster, Keyspace::RandomKey),
    write("RENAME", 3, TWO),
    write("RENAMENX", 3, TWO),
    write("RESTORE", -4, KEY),
    refuse("RESTORE-ASKING"),
    keyspace("SCAN", -2, Access::ReadMaster, Keyspace::Scan),
    write("SORT", -2, SORT),
    read("SORT_RO", -2, SORT_RO),
    split("TOUCH", -2, Access::Write, Split::Touch, ALL),
    read("TTL", 2, KEY),
    read("TYPE", 2, KEY),
    split("UNLINK", -2, Access::Write, Split::Unlink, ALL),
    keyspace("WAIT", 3, Access::ReadMaster, Keyspace::Wait),
    keyspace("WAITAOF", 4, Access::ReadMaster, Keyspace::WaitAof),
];

/// Replicas may reply differently, so these go to the master.
const OBJECT: [Row; 5] = [
    read_master("ENCODING", 3, KEY_2),
    read_master("FREQ", 3, KEY_2),
    read_master("HELP", 2, NONE),
    read_master("IDLETIME", 3, KEY_2),
    read_master("REFCOUNT", 3, KEY_2),
];
