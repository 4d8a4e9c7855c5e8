//! The views of keys, clients and hosts, in both languages, with names that are not plain text.

use codis_bed::plain::Client;
use codis_bed::product::{PRODUCT, Product, call_with};
use codis_core::xauth;

use super::browser::Browser;
use super::page::open;
use super::users::start;

const KEY: &str = "<img src=x onerror=alert(1)>/?#\\xff";
const NAME: &str = "<b>app</b>";

fn touch(client: &mut Client) {
    client.send_raw(
        b"*3\r\n$5\r\nRPUSH\r\n$32\r\n<img src=x onerror=alert(1)>/?#\xff\r\n$1\r\nv\r\n",
    );
    assert!(client.read().as_int().is_some());
}

/// Opens a dialog, and checks that its title and its effect are in the page's language.
async fn preview(page: &mut Browser, place: &str, title: &str, effect: &str) {
    page.click(&format!("{place} button"), title).await;
    page.shows("#dialog .preview", effect).await;
    page.eval("dialog.close()").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn keys_and_clients_are_shown_as_text_in_both_languages() {
    let product = Product::groups(&[1, 0])
        .without_sentinels()
        .proxies(2)
        .start()
        .await;
    let mut client = Client::connect(&product.proxies[1].data);
    client.run(&["CLIENT", "SETNAME", NAME]);
    touch(&mut client);
    assert_eq!(client.text(&["WAIT", "1", "0"]), "1");
    product.board.put("server/set/X/1/hz/20").await;
    let (_fe, mut page) = open(&product.bed, &product.board, "demo/keys?seconds=900").await;
    page.click("#big button", "Scan for big keys").await;
    page.click("#dialog [type=submit]", "").await;
    let english = "Scan,fifth,Disconnect,closed,Drain,unready,Balance,No master";
    let chinese = "扫描,五分之一,断开,关闭,排空,未就绪,均衡,没有";
    for (hot, monitor, words) in [
        ("Hot keys", "Monitor", english),
        ("热 Key", "监视", chinese),
    ] {
        let words = Vec::from_iter(words.split(','));
        page.go("keys?seconds=900").await;
        for text in [hot, KEY] {
            page.shows("#hot", text).await;
        }
        page.shows("#big", KEY).await;
        preview(&mut page, "#big", words[0], words[1]).await;
        page.fill("#search", KEY).await;
        page.click("#results a", KEY).await;
        page.shows("#key", "list").await;

        page.go("clients?group=name").await;
        page.shows("#clients", NAME).await;
        preview(&mut page, "#clients", words[2], words[3]).await;
        page.go("clients").await;
        page.click("#clients td a", monitor).await;
        page.shows("#monitor .empty", "…").await;
        codis_bed::product::until("the request is shown", async || {
            touch(&mut client);
            page.text("#monitor")
                .await
                .contains(&format!("RPUSH {KEY} v"))
        })
        .await;
        assert_eq!(
            page.eval("document.querySelector('#main img, #main td b')")
                .await,
            serde_json::Value::Null
        );

        page.go("hosts").await;
        preview(&mut page, "#hosts", words[4], words[5]).await;
        preview(&mut page, "#hosts", words[6], words[7]).await;
        page.go("groups/1").await;
        page.shows("#settings", "hz").await;
        page.click("#language", "").await;
    }
    page.check();
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_viewer_sees_no_keys_and_no_clients() {
    let product = Product::groups(&[0])
        .without_sentinels()
        .proxies(1)
        .start()
        .await;
    let flags = ["--user-header=X-User", "--trusted-proxies", "127.0.0.1"];
    let fe = start(&product.bed, &product.board, "ana:-:operator", &flags).await;
    for route in [
        "keys/hot",
        "keys/big",
        "keys/find",
        "clients",
        "monitor",
        "db/check",
    ] {
        let path = format!(
            "/api/topom/{route}/{}?forward={PRODUCT}",
            xauth::dashboard(PRODUCT)
        );
        for (method, user, is_served) in [
            ("POST", "ana", true),
            ("POST", "bo", false),
            ("GET", "bo", false),
        ] {
            let header = format!("X-User: {user}\r\n");
            let answer = call_with(&fe.addr, method, &path, &header, "{}")
                .await
                .unwrap();
            assert_eq!(
                answer.status == 200,
                is_served,
                "{method} {route} by {user}"
            );
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn findings_name_no_clients_for_a_viewer() {
    let product = Product::groups(&[0, 0]).slots(&codis_bed::product::HALVES);
    let product = product.without_sentinels().proxies(1).start().await;
    let flags = ["--user-header=X-User", "--trusted-proxies", "127.0.0.1"];
    let fe = start(&product.bed, &product.board, "ana:-:operator", &flags).await;
    let mut client = codis_bed::plain::Client::connect(product.data());
    client.run(&["CLIENT", "SETNAME", "secret-shop"]);
    client.run(&["RENAME", "k", "low"]);
    product.board.finding("cross-slot").await;
    for path in ["/status", "/status?product=demo", "/topom?forward=demo"] {
        for (user, is_shown) in [("ana", true), ("bo", false)] {
            let header = format!("X-User: {user}\r\n");
            let body = call_with(&fe.addr, "GET", path, &header, "")
                .await
                .unwrap()
                .body;
            assert!(body.contains("got CROSSSLOT"), "{body}");
            assert_eq!(body.contains("secret-shop"), is_shown, "{path} by {user}");
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_page_shows_what_sharding_would_break_before_it_migrates() {
    let product = Product::groups(&[0, 0]).without_sentinels().proxies(1);
    let product = product.start().await;
    let mut client = Client::connect(product.data());
    client.run(&["CLIENT", "SETNAME", NAME]);
    client.run(&["SMOVE", "a", "b", "m"]);
    client.run(&["EVAL", "return 1", "0"]);
    let (_fe, mut page) = open(&product.bed, &product.board, "demo/slots").await;
    for text in [
        "SMOVE",
        NAME,
        "Fails",
        "Cannot be judged",
        "has watched for",
    ] {
        page.shows("#sharding", text).await;
    }
    for text in ["SMOVE", "Expected memory"] {
        preview(&mut page, "#slots", "Rebalance", text).await;
    }
    page.click("#sharding button", "Reset counts").await;
    page.click("#dialog [type=submit]", "").await;
    page.shows("#sharding", "No request so far").await;
}
