//! The exchanges of the libraries for Java, Go and .NET, compared with a stock sentinel.

use codis_core::resp::Value;

use super::cluster;
use crate::harness::{Client, Server, Text, wait_for};
use crate::sentinels::Sentinel;

/// `M` is the master's name.
const EXCHANGES: [(&str, &str); 6] = [
    (
        "go-redis",
        "HELLO 3; SENTINEL get-master-addr-by-name M; SENTINEL sentinels M; \
         SUBSCRIBE +switch-master; PING",
    ),
    (
        "Jedis",
        "CLIENT SETNAME app; SENTINEL get-master-addr-by-name M; SUBSCRIBE +switch-master; \
         PING; UNSUBSCRIBE",
    ),
    (
        "Lettuce",
        "HELLO 3 SETNAME app; SENTINEL MASTER M; SENTINEL REPLICAS M; PSUBSCRIBE *; PUNSUBSCRIBE *",
    ),
    (
        "Redisson",
        "PING; SENTINEL GET-MASTER-ADDR-BY-NAME M; SENTINEL SLAVES M; SENTINEL SENTINELS M",
    ),
    (
        "StackExchange.Redis",
        "CLIENT ID; ROLE; SENTINEL masters; SENTINEL replicas M; SUBSCRIBE +switch-master",
    ),
    (
        "a wrong name",
        "SENTINEL get-master-addr-by-name x; SENTINEL master x; SENTINEL sentinels x; HELLO 3; \
         SENTINEL get-master-addr-by-name x; SENTINEL master; UNSUBSCRIBE; HELLO 4",
    ),
];

/// Returns a reply without the values that differ between any two sentinels.
fn shape(value: &Value) -> String {
    let list = |all: &[Value]| Vec::from_iter(all.iter().map(shape)).join(" ");
    match value {
        Value::Array(Some(all)) => format!("[{}]", list(all)),
        Value::Push(all) => format!(">[{}]", list(all)),
        Value::Map(pairs) => {
            let pairs = pairs.iter().flat_map(|it| [it.0.clone(), it.1.clone()]);
            format!("{{{}}}", list(&Vec::from_iter(pairs)))
        }
        Value::Integer(_) => ":".to_owned(),
        Value::Bulk(Some(text)) if text.iter().any(u8::is_ascii_digit) => "$".to_owned(),
        other => format!("{other:?}"),
    }
}

fn exchange(addr: &str, lines: &str) -> Vec<String> {
    let mut client = Client::connect(addr);
    let mut replies = Vec::new();
    for line in lines.split("; ") {
        let words = line
            .split(' ')
            .map(|it| if it == "M" { "mymaster" } else { it });
        let words = Vec::from_iter(words);
        replies.push(shape(&client.run(&words)));
    }
    replies
}

#[codis_bed::test]
fn replies_have_the_types_and_the_order_of_a_stock_sentinel() {
    let server = Server::start(&[]);
    let stock = [(); 2].map(|()| Sentinel::start("mymaster", &server));
    let stock_addr = format!("127.0.0.1:{}", stock[0].port);
    let [site, _other] = cluster(&server, "");
    wait_for("the stock sentinels know each other", || {
        let listed = Client::connect(&stock_addr).text(&["SENTINEL", "SENTINELS", "mymaster"]);
        listed.contains("flags sentinel link")
    });
    for (library, lines) in EXCHANGES {
        let wanted = exchange(&stock_addr, lines);
        assert_eq!(exchange(&site.port, lines), wanted, "{library}");
    }
    let mut client = site.client(1);
    for line in ["AUTH data-password", "CLIENT SETINFO lib-name x"] {
        assert_eq!(client.text(&Vec::from_iter(line.split(' '))), "OK");
    }
    assert!(
        client
            .text(&["INFO", "server"])
            .contains("redis_mode:sentinel\r\n")
    );
    assert_eq!(client.text(&["QUIT"]), "OK");
    assert!(client.try_read().is_none());
    // Libraries check the role of what they were given.
    let mut data = site.place.client();
    assert!(data.run(&["ROLE"]).text().starts_with("master"));
    assert!(data.text(&["INFO"]).contains("role:master\r\n"));
}
