//! `MSETEX` with keys on several groups.

use codis_bed::process::peer;
use codis_proxy::{Multi, Settings};

use super::harness::{Fixture, Server, Text, free_port, key_on, patient, pipeline};

#[codis_bed::test]
fn msetex_is_split_unless_it_has_a_condition() {
    for program in ["redis-8", "valkey-9"].into_iter().filter_map(peer) {
        let servers = [(); 2].map(|()| Server::start_program(&program, free_port(), &[]));
        let settings = Settings {
            proxy_multi: Multi::Split,
            ..patient()
        };
        let fixture = Fixture::online(settings, &servers.each_ref());
        let mut client = fixture.client();
        let [a, b, c] = [(0, 0), (1, 0), (0, 1)].map(|(group, n)| key_on(group, 2, n));
        let mut run = |line: &str| pipeline(&mut client, &[line]).remove(0);
        let values = format!("MGET {a} {b} {c}");

        assert_eq!(run(&format!("MSETEX 3 {a} 1 {b} NX {c} 3 ex 1000")), "1");
        assert_eq!(run(&values), "1 NX 3");
        assert_eq!(run(&format!("MSETEX 2 {a} 4 {b} 5 KEEPTTL")), "1");
        for (group, key) in [(0, &a), (1, &b), (0, &c)] {
            assert!(servers[group].run(&["TTL", key]).as_int().unwrap() > 0);
        }
        assert_eq!(servers[1].run(&["DBSIZE"]).text(), "1");

        for options in ["NX", "EX 10 xx", "FUTURE"] {
            let reply = run(&format!("MSETEX 2 {a} x {b} x {options}"));
            assert!(reply.starts_with("-CROSSSLOT"), "{options}: {reply}");
        }
        for (count, options) in [("2", "EX 0"), ("2", "EX"), ("3", ""), ("02", ""), ("0", "")] {
            let line = format!("MSETEX {count} {a} x {b} x {options}");
            let real = pipeline(&mut servers[0].client(), &[&line]).remove(0);
            assert!(real.starts_with("-ERR"), "{real}");
            assert_eq!(run(&line), real);
        }
        assert_eq!(run(&values), "4 5 3");

        assert_eq!(run(&format!("MSETEX 2 {a} x {c} x NX")), "0");
        assert_eq!(run(&format!("MSETEX 2 {a} 6 {c} 7 XX")), "1");
        run("MULTI");
        assert_eq!(run(&format!("MSETEX 2 {b} 8 {c} 9")), "QUEUED");
        assert_eq!(run("EXEC"), "1");
        assert_eq!(run(&values), "6 8 9");
    }
}
