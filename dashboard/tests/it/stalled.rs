//! Stopped proxies and servers: which calls wait for them, and what a proxy does when it resumes.

use std::time::{Duration, Instant};

use codis_core::slot::SlotId;
use rustix::process::Signal;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use codis_bed::product::{Answer, Builder, Product, Proxy, Redis, figure, until};

/// A call that waited for a stopped proxy would take this long, the timeout of a fill.
const FILL_TIMEOUT: Duration = Duration::from_secs(3);

/// The proxy that keeps running, and the one that is stopped.
const GOOD: usize = 0;
const BAD: usize = 1;

/// Two groups of one server, and two proxies.
fn two_proxies() -> Builder {
    Product::groups(&[0, 0]).without_sentinels().proxies(2)
}

async fn connect(proxy: &Proxy) -> TcpStream {
    TcpStream::connect(&proxy.data).await.unwrap()
}

/// Whether a request to the server has no answer yet.
async fn waits_for(proxy: &Proxy, server: &Redis) -> bool {
    let answer = codis_bed::product::call(&proxy.admin, "GET", "/metrics", "").await;
    let metrics = answer.unwrap().body;
    let mut lines = metrics.lines();
    lines.any(|line| {
        line.starts_with("codis_proxy_backend_in_flight_requests")
            && line.contains(&server.addr)
            && !line.ends_with(" 0")
    })
}

async fn figures(proxy: &Proxy) -> codis_core::api::ProxyStats {
    let answer = codis_bed::product::call(&proxy.admin, "GET", "/proxy/stats", "").await;
    codis_core::json::decode(answer.unwrap().body.as_bytes()).unwrap()
}

/// Assigns a slot, and returns the response and its latency.
async fn assign(product: &Product, slot: u16, group: u32) -> (Answer, Duration) {
    let begun = Instant::now();
    let answer = product.board.assign(slot..=slot, group).await;
    (answer, begun.elapsed())
}

/// Stops a proxy. Right after that an edit is refused: the proxy may still serve.
async fn stop_bad(product: &Product, slot: u16) {
    product.proxies[BAD].process.signal(Signal::STOP);
    let (answer, took) = assign(product, slot, 2).await;
    assert_eq!(answer.status, 800);
    let cause = answer.cause();
    assert!(cause.ends_with("resync slots failed"), "{cause}");
    assert!(took < FILL_TIMEOUT, "{took:?}");
}

async fn say(client: &mut TcpStream, words: &[&str]) {
    let mut request = Vec::new();
    codis_core::resp::encode_command(&mut request, words);
    client.write_all(&request).await.unwrap();
}

async fn hear(client: &mut TcpStream, reply: &str) {
    let mut heard = vec![0; reply.len()];
    let reading = client.read_exact(&mut heard);
    let read = tokio::time::timeout(Duration::from_secs(20), reading).await;
    assert!(matches!(read, Ok(Ok(_))), "no answer");
    assert_eq!(String::from_utf8_lossy(&heard), reply);
}

async fn ask(client: &mut TcpStream, words: &[&str], reply: &str) {
    say(client, words).await;
    hear(client, reply).await;
}

async fn holds(server: &Redis, key: &str) -> bool {
    let found: i64 = redis::from_redis_value(server.call(&["EXISTS", key]).await.unwrap()).unwrap();
    found == 1
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_stopped_proxy_is_not_waited_for_and_goes_on_by_the_newest_routes() {
    let product = two_proxies().start().await;
    let slot = SlotId::of_key(b"k").get();
    let (mut client, mut other) = (
        connect(&product.proxies[BAD]).await,
        connect(&product.proxies[GOOD]).await,
    );
    for client in [&mut client, &mut other] {
        ask(client, &["SET", "k", "old"], "+OK\r\n").await;
    }
    stop_bad(&product, slot).await;
    product.board.until_no_proxy_is_waited_for(slot).await;
    // It counts as stopped now. The slot changes its owner while a request waits in its socket.
    let (answer, took) = assign(&product, slot, 2).await;
    assert!(answer.status == 200 && took < FILL_TIMEOUT, "{took:?}");
    say(&mut client, &["SET", "k", "new"]).await;
    product.proxies[BAD].process.signal(Signal::CONT);
    hear(&mut client, "+OK\r\n").await;
    assert!(
        holds(&product.groups[1][0], "k").await,
        "by the newest routes"
    );
    let at_source = product.groups[0][0].call(&["GET", "k"]).await.unwrap();
    assert_eq!(redis::from_redis_value::<String>(at_source).unwrap(), "old");
    let figures = figures(&product.proxies[BAD]).await;
    assert!(figures.stall_fence && figures.stalls > 0, "{figures:?}");
    // The word has come, and the next stop is fenced like the first.
    ask(&mut client, &["GET", "k"], "$3\r\nnew\r\n").await;
    product.board.give(slot..=slot, 1).await;
    ask(&mut client, &["GET", "k"], "$3\r\nold\r\n").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_whose_dashboard_is_gone_serves_on_after_a_stop() {
    let product = two_proxies().start().await;
    let mut client = connect(&product.proxies[BAD]).await;
    ask(&mut client, &["SET", "k", "old"], "+OK\r\n").await;
    product.proxies[BAD].until_armed().await;
    product.board.process.signal(Signal::STOP);
    product.proxies[BAD].process.signal(Signal::STOP);
    // The stop is what is tested: it must last longer than what raises the fence.
    tokio::time::sleep(Duration::from_millis(2800)).await;
    let begun = Instant::now();
    product.proxies[BAD].process.signal(Signal::CONT);
    ask(&mut client, &["GET", "k"], "$3\r\nold\r\n").await;
    let held = begun.elapsed();
    assert!(
        held > Duration::from_millis(2500),
        "ha_hold is 3 s: {held:?}"
    );
    let counted = async |name: &str| {
        figure(&product.proxies[BAD].admin, &format!("codis_proxy_{name}")).await
    };
    for name in ["stalls", "stall_fences", "stall_fences_expired"] {
        assert!(
            counted(&format!("{name}_total")).await >= Some(1.0),
            "{name}"
        );
    }
    let seconds = counted("stall_fence_held_seconds_total").await;
    assert!(seconds > Some(2.5), "{seconds:?}");
    product.board.process.signal(Signal::CONT);
    let (stalls, leads) = (
        format!(
            "codis_dashboard_proxy_stalls{{proxy=\"{}\"}}",
            product.proxies[BAD].admin
        ),
        "codis_dashboard_leader",
    );
    until("a dashboard that leads tells of the stalls", async || {
        figure(&product.board.addr, leads).await == Some(1.0)
            && figure(&product.board.addr, &stalls).await >= Some(1.0)
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_proxy_that_is_gone_is_not_waited_for() {
    let mut product = two_proxies().start().await;
    product.proxies[BAD].process.kill();
    let begun = Instant::now();
    product.board.until_no_proxy_is_waited_for(7).await;
    let took = begun.elapsed();
    assert!(took < FILL_TIMEOUT, "no silence to wait for: {took:?}");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_server_that_hangs_delays_no_fill_of_other_groups() {
    // A proxy waits for half of it.
    let builder = two_proxies().proxy_settings("ha_hold = \"20s\"");
    let product = builder.start().await;
    let hung = SlotId::of_key(b"k").get();
    let other = (hung + 1) % 1024;
    product.board.give(other..=other, 2).await;
    let mut client = connect(&product.proxies[GOOD]).await;
    ask(&mut client, &["SET", "k", "v"], "+OK\r\n").await;
    // A request is in flight to the server, so a proxy waits before it moves the slot away.
    product.groups[0][0].process.signal(Signal::STOP);
    say(&mut client, &["GET", "k"]).await;
    until("the request is on its way", async || {
        waits_for(&product.proxies[GOOD], &product.groups[0][0]).await
    })
    .await;
    let at_group = async |slot: u16| {
        let answer =
            codis_bed::product::call(&product.proxies[GOOD].admin, "GET", "/proxy/slots", "").await;
        let slots: Vec<codis_core::api::Slot> =
            codis_core::json::decode(answer.unwrap().body.as_bytes()).unwrap();
        slots[usize::from(slot)].backend_addr_group_id
    };
    let ((moved, _), (answer, took, meanwhile)) = tokio::join!(assign(&product, hung, 2), async {
        until("the edit is stored", async || {
            product.board.stats().await.slots[usize::from(hung)].group_id == 2
        })
        .await;
        let (answer, took) = assign(&product, other, 1).await;
        (answer, took, at_group(hung).await)
    });
    // The other slot still waits when this one is done, so this one did not wait for it.
    assert_eq!(
        (answer.status, meanwhile),
        (200, 1),
        "{took:?}: {}",
        answer.body
    );
    assert_eq!(moved.status, 800, "the proxy waits for the server");
    until("the slot moves after all", async || {
        at_group(hung).await == 2
    })
    .await;
    product.groups[0][0].process.signal(Signal::CONT);
}
