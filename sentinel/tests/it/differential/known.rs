//! Where our replies differ from the installed stock sentinel (7.0.15), and why.

use super::{Bed, Pair, exchange, script};

struct Known {
    request: &'static str,
    /// A substring of our reply.
    ours: &'static str,
    /// A substring of the stock reply.
    stock: &'static str,
    /// Why ours is right.
    #[expect(dead_code, reason = "it documents the entry")]
    reason: &'static str,
}

const fn known(
    request: &'static str,
    ours: &'static str,
    stock: &'static str,
    reason: &'static str,
) -> Known {
    Known {
        request,
        ours,
        stock,
        reason,
    }
}

const NEWER: &str = "Redis 7.2 and later";
const OWN: &str = "an extension is listed";

const ALL: &[Known] = &[
    known(
        "CLIENT SETINFO lib-name x",
        "+OK",
        "-ERR unknown subcommand",
        NEWER,
    ),
    known(
        "CLIENT SETINFO lib-ver 1.2",
        "+OK",
        "-ERR unknown subcommand",
        NEWER,
    ),
    known(
        "CLIENT SETINFO lib-name \"a b\"",
        "lib-name cannot contain",
        "unknown sub",
        NEWER,
    ),
    known(
        "CLIENT SETINFO foo x",
        "-ERR Unrecognized option 'foo'",
        "unknown subcommand",
        NEWER,
    ),
    known(
        "CLIENT SETINFO foo",
        "wrong number of arguments",
        "unknown subcommand",
        NEWER,
    ),
    known("CLIENT HELP", "+SETINFO", "+CACHING", NEWER),
    known(
        "CLIENT KILL MAXAGE 100000",
        ":0",
        "-ERR syntax error",
        "Redis 7.4 and later",
    ),
    known(
        "CLIENT KILL MAXAGE x",
        "maxage is not an integer",
        "syntax error",
        "Redis 7.4",
    ),
    known(
        "CLIENT KILL MAXAGE 0",
        "maxage should be greater",
        "syntax error",
        "Redis 7.4",
    ),
    known(
        "COMMAND GETKEYS x",
        "-ERR Invalid command",
        "-ERR wrong number",
        NEWER,
    ),
    known(
        "COMMAND GETKEYSANDFLAGS x",
        "-ERR Invalid command",
        "-ERR wrong number",
        NEWER,
    ),
    known(
        "SENTINEL FAILOVER x x",
        "-ERR No such master",
        "-ERR wrong number",
        "Valkey 9",
    ),
    known(
        "SENTINEL CONFIG SET announce-port",
        "GET <param>",
        "GET <option>",
        NEWER,
    ),
    known(
        "SENTINEL CONFIG FOO 1",
        "GET <param>",
        "GET <option>",
        NEWER,
    ),
    known(
        "SENTINEL CONFIG FOO 1 2",
        "GET <param>",
        "GET <option>",
        NEWER,
    ),
    known(
        "SENTINEL CONFIG SET announce-port 0 announce-ip",
        "-ERR Missing",
        "-ERR Only",
        NEWER,
    ),
    known(
        "SENTINEL CONFIG SET announce-port 0 announce-port 0",
        "Duplicate",
        "Only",
        NEWER,
    ),
    known(
        "SENTINEL CONFIG GET announce-port announce-p*",
        "$announce-port",
        "-ERR Only",
        NEWER,
    ),
    known("SENTINEL CONFIG GET loglevel", "$notice", "[]", NEWER),
    known(
        "SENTINEL CONFIG GET *",
        "$loglevel",
        "$sentinel-pass",
        NEWER,
    ),
    known(
        "SENTINEL CONFIG SET loglevel foo",
        "-ERR Invalid value",
        "-ERR Invalid arg",
        NEWER,
    ),
    known("SENTINEL HELP", "+CANDIDATES", "+CKQUORUM", OWN),
    known(
        "SENTINEL CONFIG GET",
        "-ERR wrong number of arguments",
        "-ERR Only SENTINEL",
        NEWER,
    ),
    known(
        "SENTINEL CONFIG SET",
        "-ERR wrong number of arguments",
        "-ERR Only SENTINEL",
        NEWER,
    ),
    known(
        "*1\\r\\n$4\\r\\nPINGxx",
        "invalid CRLF in request",
        "+PONG",
        "Valkey 8 and later",
    ),
    known(
        "HELLO 2 SETNAME a b\\r\\nCLIENT GETNAME\\r\\n",
        "$-1",
        "$1\\r\\na",
        "from Redis 7.2 on a HELLO that fails changes nothing",
    ),
];

/// A stock sentinel clears the `disconnected` flag when it starts to connect, once per second, and
/// sets it again on failure. Ours keeps the flag until it is connected.
fn is_stock_connecting(ours: &str, stock: &str) -> bool {
    const FLAG: &str = ",disconnected";
    ours.matches(FLAG).count() > stock.matches(FLAG).count()
        && ours.replace(FLAG, "") == stock.replace(FLAG, "")
        && ours.matches(FLAG).count() == never_reached(ours)
}

/// Counts the instances in a reply that have an empty run id.
fn never_reached(reply: &str) -> usize {
    reply.matches("$runid=$ ").count() + reply.matches("$runid $ ").count()
}

/// Returns true if the replies are equal or their difference is known.
pub(super) fn explains(request: &str, ours: &str, stock: &str) -> bool {
    ours == stock
        || is_stock_connecting(ours, stock)
        || ALL.iter().any(|known| {
            let Known {
                request: known_request,
                ours: in_ours,
                stock: in_stock,
                reason: _,
            } = known;
            known_request.eq_ignore_ascii_case(request)
                && ours.contains(in_ours)
                && stock.contains(in_stock)
        })
}

/// Asserts that each known difference still occurs.
pub(super) fn assert_used(bed: &Bed) {
    let masks = bed.masks();
    let mut pair = Pair::of(bed);
    for known in ALL {
        let request = known.request;
        let [ours, stock] = if request.contains("\\r\\n") {
            let bytes = request.replace("\\r\\n", "\r\n").into_bytes();
            [&bed.ours, &bed.stock].map(|peer| exchange(peer, &bytes))
        } else {
            pair.say(&script::words(request));
            pair.read(request).map(|value| masks.apply(request, &value))
        };
        let is_known = ours != stock && explains(request, &ours, &stock);
        assert!(is_known, "{request}\n  ours:  {ours}\n  stock: {stock}");
    }
}

#[codis_bed::test]
fn only_an_instance_that_was_never_reached_may_be_connecting() {
    let view = |id: &str, flags: &str| format!("%[$runid=${id} $flags=${flags}]");
    let (lost, connected) = ("master,disconnected", "master");
    assert!(is_stock_connecting(&view("", lost), &view("", connected)));
    assert!(!is_stock_connecting(&view("", connected), &view("", lost)));
    assert!(!is_stock_connecting(
        &view("a", lost),
        &view("a", connected)
    ));
}
