//! Keys of every type and encoding, and writes to them.

use codis_bed::plain::Server;

/// Runs a command whose words are separated by spaces. A tab stands for a space within a word.
pub(crate) fn run(server: &Server, command: &str) {
    let words: Vec<String> = command.split(' ').map(|it| it.replace('\t', " ")).collect();
    let reply = server.run(&words.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(reply.as_error(), None, "{command}");
}

/// Collections of 3, 600 and 12,000 elements: compact, with a table, and copied in pieces.
const COLLECTIONS: &str = r"
for _, size in ipairs{3, 600, 12000} do
    for i = 1, size do
        local text = redis.sha1hex(i) .. '\0\255\r\n'
        redis.call('RPUSH', 'list:' .. size, i % 2 == 0 and i or text)
        redis.call('SADD', 'set:' .. size, text)
        redis.call('SADD', 'integers:' .. size, i * 7 - 10)
        redis.call('HSET', 'hash:' .. size, i, text)
        redis.call('ZADD', 'zset:' .. size, i / 10, text)
        redis.call('XADD', 'stream:' .. size, i .. '-1', 'f', text, 'f', i)
        redis.call('PFADD', 'log:' .. size, i)
    end
    local stream = 'stream:' .. size
    redis.call('XGROUP', 'CREATE', stream, 'slow', '0')
    redis.call('XGROUP', 'CREATE', stream, 'idle', '$')
    redis.call('XGROUP', 'CREATECONSUMER', stream, 'idle', 'waiting')
    redis.call('XDEL', stream, size .. '-1')
    for _, kind in ipairs{'list', 'set', 'hash', 'zset', 'stream'} do
        redis.call('COPY', kind .. ':' .. size, kind .. ':timed:' .. size)
        redis.call('EXPIRE', kind .. ':timed:' .. size, 5000)
    end
end
for i = 1, 300 do
    redis.call('SET', 'string:\0\255' .. i, i)
    redis.call('SET', 'timed:' .. i, 'v', 'EX', 5000 + 100 * i)
    redis.call('HSET', 'small:' .. i, 'f', i, '', '')
end
redis.call('SELECT', 3)
redis.call('RPUSH', 'list:3', 'other', 'database')
";

/// Fills a server. With `field_ttls`, some fields of its hashes expire.
pub(crate) fn fill(server: &Server, field_ttls: bool) {
    assert_eq!(server.run(&["EVAL", COLLECTIONS, "0"]).as_error(), None);
    for size in [3, 600, 12000] {
        let stream = format!("stream:{size}");
        run(
            server,
            &format!("XREADGROUP GROUP slow one COUNT 400 STREAMS {stream} >"),
        );
        run(
            server,
            &format!("XCLAIM {stream} slow two 0 2-1 IDLE 9000000 RETRYCOUNT 7"),
        );
        run(server, &format!("XDEL {stream} 1-1"));
        if field_ttls {
            run(server, &format!("HEXPIRE hash:{size} 7000 FIELDS 2 1 3"));
        }
    }
    for command in [
        "SET empty ",
        "SETBIT bitmap 9000000 1",
        "ZADD scores inf a -inf b 1e-300 c 0.1 d 12345678901234567890 e",
        "GEOADD places 13.361389 38.115556 Palermo",
        "XGROUP CREATE new g $ MKSTREAM",
        "XADD emptied MAXLEN 0 5-5 f v",
        "XADD trimmed 1-1 f v",
        "XGROUP CREATE trimmed g 0",
        "XREADGROUP GROUP g c STREAMS trimmed >",
        "XTRIM trimmed MAXLEN 0",
    ] {
        run(server, command);
    }
}

/// Returns one round of writes. Some are commands or options that only newer servers have.
pub(crate) fn writes(n: u32, field_ttls: bool) -> Vec<String> {
    let mut commands = vec![
        format!("SET written:{} {n} EX 9000", n % 7),
        format!("SET counter {n} IFEQ {}", n - 1),
        "INCR counter".to_owned(),
        format!("EXPIRE timed:1 {} GT", 9000 + 100 * n),
        format!("HGETDEL small:{n} FIELDS 1 f"),
        format!("HSET fresh:{n} f {n}"),
        format!("PFADD log:3 {n}"),
        format!("XADD capped MAXLEN ~ 5 LIMIT 100 * f {n}"),
    ];
    for size in [600, 12000] {
        commands.extend([
            format!("RPUSH list:{size} {n}"),
            format!("LMPOP 1 list:{size} LEFT COUNT 1"),
            format!("SADD set:{size} {n}"),
            format!("HSET hash:{size} {} {n}", 10 + n % 900),
            format!("ZINCRBY zset:{size} 0.1 m{}", n % 5),
            format!("XADD stream:{size} * f {n}"),
            format!("XREADGROUP GROUP idle c COUNT 1 STREAMS stream:{size} >"),
            format!("XACK stream:{size} slow {}-1", 10 + n),
        ]);
        if field_ttls {
            commands.push(format!("HEXPIRE hash:{size} 8000 FIELDS 1 {}", 20 + n));
        }
    }
    commands
}
