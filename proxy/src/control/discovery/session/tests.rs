use std::net::Ipv4Addr;

use codis_core::resp::Limits;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

struct Client {
    settings: ProxySentinel,
    session: Session,
    master: Addr,
    effect: Option<Effect>,
}

impl Client {
    fn new(password: &str) -> Self {
        let settings = ProxySentinel {
            masters: "one, two".to_owned(),
            auth: password.to_owned(),
            ..ProxySentinel::default()
        };
        let key = ClientKey::of(Ipv4Addr::LOCALHOST.into());
        Self {
            session: Session::new(7, key, Transport::Plain, &settings),
            settings,
            master: Addr::new("a", 1),
            effect: None,
        }
    }

    fn exchange(&mut self, request: &[&[u8]]) -> Vec<u8> {
        let context = Context {
            settings: &self.settings,
            own: &Addr::new("a", 2),
            view: &View::default(),
            master: &self.master,
        };
        self.session.follow(context);
        self.effect = self.session.handle(context, request);
        self.session.take_output()
    }

    /// Returns the output on one line, without the lengths of strings.
    fn call(&mut self, line: &str) -> String {
        let output = self.exchange(&Vec::from_iter(line.split_whitespace().map(str::as_bytes)));
        let output = String::from_utf8(output).unwrap();
        Vec::from_iter(output.lines().filter(|it| !it.starts_with('$'))).join(" ")
    }
}

#[test]
fn each_name_leads_to_the_proxy_and_an_unknown_one_gets_the_reply_of_redis() {
    let mut client = Client::new("");
    for (line, reply) in [
        ("SENTINEL get-master-addr-by-name two", "*2 a 1"),
        ("sentinel REPLICAS one", "*0"),
        ("ROLE", "*2 sentinel *2 one two"),
        ("AUTH any", "+OK"),
        (
            "SENTINEL master three",
            "-ERR No such master with that name",
        ),
        ("SENTINEL get-master-addr-by-name One", "*-1"),
    ] {
        assert_eq!(client.call(line), reply);
    }
    assert_eq!(client.effect, Some(Effect::UnknownMaster("One".to_owned())));
    assert!(client.call("GET k").ends_with("the keys are at a:1"));
    assert!(
        client
            .call("SENTINEL FAILOVER one")
            .starts_with("-ERR unknown subcommand")
    );
    assert!(!client.call("INFO server").contains("master0"));
}

#[test]
fn a_password_guards_all_but_the_login() {
    let mut client = Client::new("secret");
    for line in [
        "PING",
        "INFO",
        "HELLO 3",
        "SENTINEL masters",
        "SUBSCRIBE a",
        "GET k",
    ] {
        assert_eq!(client.call(line), format!("-{NO_AUTH}"));
    }
    assert!(
        client
            .call("HELLO 3 AUTH default other")
            .starts_with("-WRONGPASS")
    );
    assert!(
        client
            .call("HELLO 3 SETNAME n AUTH app secret")
            .starts_with("%6")
    );
    assert_eq!(client.call("CLIENT GETNAME"), "n");
    for _ in 1..FAILED_LOGINS_MAX {
        assert_ne!(client.effect, Some(Effect::Close));
        client.call("AUTH other");
    }
    assert_eq!(client.effect, Some(Effect::Close));
}

#[test]
fn a_subscriber_hears_of_its_new_proxy_once() {
    let mut client = Client::new("");
    assert_eq!(
        client.call("SUBSCRIBE +switch-master"),
        "*3 subscribe +switch-master :1"
    );
    assert_eq!(client.call("PSUBSCRIBE +sd*"), "*3 psubscribe +sd* :2");
    assert!(client.call("ROLE").starts_with("-ERR Can't execute"));
    client.master = Addr::new("::1", 3);
    let events = ["one", "two"].map(|name| {
        format!(
            "*4 pmessage +sd* +sdown master {name} a 1 *3 message +switch-master {name} a 1 ::1 3"
        )
    });
    assert_eq!(client.call(""), events.join(" "));
    assert_eq!(client.call("PING x"), "*2 pong x");
    assert_eq!(client.call("PUNSUBSCRIBE"), "*3 punsubscribe +sd* :1");
    let many = Vec::from_iter((0..SUBSCRIPTIONS_MAX).map(|n| n.to_string())).join(" ");
    assert!(
        client
            .call(&format!("SUBSCRIBE {many}"))
            .starts_with("-ERR")
    );
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn any_request_gets_valid_replies(
        requests in prop::collection::vec(prop::collection::vec(prop_oneof![
            "(hello|3|auth|setname|client|sentinel|master|one|info|p?(un)?subscribe|ping)"
                .prop_map(String::into_bytes),
            prop::collection::vec(prop_oneof![any::<u8>(), Just(b'\r'), Just(b'\n')], 0..4),
        ], 1..5), 1..8),
    ) {
        let mut client = Client::new("");
        for request in requests {
            let output = client.exchange(&Vec::from_iter(request.iter().map(Vec::as_slice)));
            let (mut rest, mut replies) = (&output[..], 0);
            while !rest.is_empty() {
                let (_, len) = Value::parse(rest, &Limits::default()).unwrap().unwrap();
                (rest, replies) = (&rest[len..], replies + 1);
            }
            prop_assert!(replies == 1 || (replies > 1 && request[0].ends_with(b"subscribe")));
        }
    }
}
