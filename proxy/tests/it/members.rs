//! The cursors of `HSCAN`, `SSCAN` and `ZSCAN` while their key changes its server process.

use std::collections::BTreeSet;

use codis_core::resp::Value;

use super::harness::{Client, Fixture, Server, Text, patient, pipeline, spread};
use super::migrating::Migration;

const FILL: &str = "for n = 1, 2000 do
    redis.call('SADD', 'SSCAN', 'm' .. n)
    redis.call('HSET', 'HSCAN', 'm' .. n, 'm' .. n)
    redis.call('ZADD', 'ZSCAN', 0, 'm' .. n)
end";

fn page(client: &mut Client, name: &str, cursor: u64, is_queued: bool) -> (u64, Vec<String>) {
    let request = [name, name, &cursor.to_string(), "COUNT", "200"];
    let page = if is_queued {
        pipeline(client, &["MULTI", &request.join(" ")]);
        client.run(&["EXEC"]).as_array().unwrap()[0].clone()
    } else {
        client.run(&request)
    };
    let page = page.as_array().unwrap();
    let elements = page[1].as_array().unwrap().iter().map(Value::text);
    (page[0].text().parse().unwrap(), elements.collect())
}

#[codis_bed::test]
fn a_scan_misses_no_element_at_another_process_or_proxy() {
    let servers = [(); 2].map(|()| Server::start(&[]));
    for server in &servers {
        server.run(&["EVAL", FILL, "0"]);
    }
    let proxies = [(); 2].map(|()| Fixture::online(patient(), &[&servers[0]]));
    let mut clients = proxies.each_ref().map(Fixture::client);
    for (round, name) in (1..).zip(["SSCAN", "HSCAN", "ZSCAN"]) {
        let (mut cursor, mut seen) = (0, BTreeSet::new());
        for call in 0..30 {
            if call == 5 {
                let slots = spread(&[&servers[round % 2]], round as u64);
                proxies.iter().for_each(|it| it.fill(&slots).unwrap());
            }
            let (next, elements) =
                page(&mut clients[call % 2], name, cursor, call % 3 == round % 3);
            seen.extend(elements.into_iter().filter(|it| it.starts_with('m')));
            assert!(next < 1 << 53);
            cursor = next;
            if cursor == 0 {
                break;
            }
        }
        assert_eq!((cursor, seen.len()), (0, 2000), "{name}");
    }
    let invalid = clients[0].text(&["SSCAN", "SSCAN", "x"]);
    assert_eq!(invalid, "-ERR invalid cursor");
}

#[codis_bed::test]
fn a_scan_follows_its_key_through_a_migration_key_by_key() {
    let m = Migration::begin(0, patient());
    let fill = "for n = 1, 2000 do redis.call('SADD', KEYS[1], 'm' .. n) end";
    m.at_old(&["EVAL", fill, "1", "{t}set"]);
    let mut client = m.client();
    let (mut cursor, mut seen) = ("0".to_owned(), BTreeSet::new());
    for call in 0..30 {
        if call == 5 {
            assert_eq!(client.text(&["SADD", "{t}set", "m1"]), "0");
            assert_eq!(m.at_old(&["EXISTS", "{t}set"]), "0");
        }
        let page = client.run(&["SSCAN", "{t}set", &cursor, "COUNT", "200"]);
        let page = page.as_array().unwrap();
        seen.extend(page[1].as_array().unwrap().iter().map(Value::text));
        cursor = page[0].text();
        if cursor == "0" {
            assert!(call > 5);
            break;
        }
    }
    assert_eq!((cursor.as_str(), seen.len()), ("0", 2000));
}
