//! Host names for masters, replicas and sentinels: in mixed quorums, and with resolvers that change
//! their answers or hang. The names come from an `/etc/hosts` in a mount namespace, so these tests
//! need root.

use std::path::Path;
use std::time::{Duration, Instant};

use codis_bed::need;

use crate::support::{House, Kind, Sentinel, Server, free_port, own_host, show, wait_for};

/// A master `db-1`, a replica `db-2`, and three sentinels that know the master by name.
struct Named {
    house: House,
    servers: Vec<Server>,
    sentinels: Vec<Sentinel>,
}

impl Named {
    fn start(kinds: [Kind; 3], announce: bool, down_after: u64) -> Self {
        let house = House::new();
        let program = house.program("server", Path::new("redis-server"));
        let (hosts, port) = ([own_host(), own_host()], free_port("127.0.0.1"));
        house.names(&[("db-1", &hosts[0]), ("db-2", &hosts[1])]);
        let start = |(at, host): (usize, &String)| {
            let name = format!("db-{}", at + 1);
            let said = if announce { &name } else { host };
            let lines = format!("replica-announce-ip {said}\n");
            Server::at(&program, host.clone(), port, &lines)
        };
        let servers: Vec<Server> = hosts.iter().enumerate().map(start).collect();
        let order = format!("REPLICAOF db-1 {port}");
        assert_eq!(show(&servers[1].client().call(&order)), "+OK");
        let yes_no = if announce { "yes" } else { "no" };
        let lines = format!(
            "sentinel resolve-hostnames yes\nsentinel announce-hostnames {yes_no}\n\
             sentinel monitor m db-1 {port} 2\nsentinel down-after-milliseconds m {down_after}\n"
        );
        let ours = house.program("ours", &Sentinel::our_program());
        let stock = house.program("redis-sentinel", &need::program("redis-sentinel"));
        let sentinels = kinds.map(|kind| match kind {
            Kind::Ours => Sentinel::run_by(&ours, &lines),
            Kind::Stock => Sentinel::run_by(&stock, &lines),
        });
        for sentinel in &sentinels {
            wait_for("a sentinel knows everybody", || {
                let replicas = show(&sentinel.call("SENTINEL REPLICAS m"));
                sentinel.master_field("num-other-sentinels") == "2"
                    && replicas.contains("master-link-status, ok")
            });
        }
        let sentinels = Vec::from(sentinels);
        Self {
            house,
            servers,
            sentinels,
        }
    }

    /// Kills the master, and waits until all sentinels report `host` as the new one.
    fn fail_over(&mut self, host: &str) {
        let port = self.servers[1].port;
        self.servers[0].process.kill();
        for sentinel in &self.sentinels {
            wait_for("a sentinel has switched", || {
                sentinel.master() == format!("{host} {port}")
            });
        }
        assert_eq!(self.servers[1].role(), "master");
    }
}

/// Without `announce-hostnames`, both kinds of sentinel report the IP address of a named master.
#[codis_bed::test]
fn a_mixed_quorum_that_knows_the_master_by_name_fails_over() {
    let mut named = Named::start([Kind::Ours, Kind::Ours, Kind::Stock], false, 1000);
    let port = named.servers[0].port;
    let first = format!("{} {port}", named.servers[0].host);
    for sentinel in &named.sentinels {
        assert_eq!(sentinel.master(), first);
        // A server's name and its IP address count as one server.
        assert_eq!(sentinel.master_field("num-slaves"), "1");
    }
    let host = named.servers[1].host.clone();
    named.fail_over(&host);
    let line = format!("sentinel monitor m {host} {port} 2");
    wait_for("the file says so", || {
        named.sentinels[0].config().contains(&line)
    });
}

/// With `announce-hostnames`, servers and sentinels announce names to each other and to clients.
#[codis_bed::test]
fn a_mixed_quorum_announces_names() {
    let mut named = Named::start([Kind::Ours, Kind::Stock, Kind::Ours], true, 1000);
    let port = named.servers[0].port;
    let replicas = show(&named.sentinels[0].call("SENTINEL REPLICAS m"));
    assert!(
        replicas.contains(&format!("name, db-2:{port}, ip, db-2")),
        "{replicas}"
    );
    named.fail_over("db-2");
    for sentinel in &named.sentinels {
        wait_for("names are in the file", || {
            let text = sentinel.config();
            text.contains(&format!("sentinel monitor m db-2 {port} 2"))
                && text.contains(&format!("sentinel known-replica m db-1 {port}"))
        });
        sentinel.wait_for_log(&format!("+switch-master m db-1 {port} db-2 {port}"));
    }
    named.servers[0].restart();
    // On a busy machine the stock sentinel may see the master as dead, and swap the roles again.
    wait_for("one follows the other by its name", || {
        let follows = |server: usize, name: &str| {
            let role = show(&named.servers[server].call("ROLE"));
            role.starts_with(&format!("[slave, {name},"))
        };
        follows(0, "db-2") || follows(1, "db-1")
    });
}

/// A master that restarts at another IP address is found there, without a failover.
#[codis_bed::test]
fn a_master_that_moves_is_followed() {
    let mut named = Named::start([Kind::Ours, Kind::Ours, Kind::Stock], false, 20_000);
    let port = named.servers[0].port;
    let moved = own_host();
    named.servers[0].process.kill();
    let server = Server::at(Path::new("redis-server"), moved.clone(), port, "");
    let replica = named.servers[1].host.clone();
    named.house.names(&[("db-1", &moved), ("db-2", &replica)]);
    for sentinel in &named.sentinels[..2] {
        wait_for("a sentinel has found it", || {
            let flags = sentinel.master_field("flags");
            sentinel.master() == format!("{moved} {port}") && flags == "master"
        });
        wait_for("its file says so", || {
            sentinel.config().contains(&server.words())
        });
        let log = sentinel.log();
        assert!(
            !log.contains("+sdown master") && !log.contains("+switch-master"),
            "{log}"
        );
    }
}

/// A resolver that starts to hang does not delay the failover of servers whose names are already
/// resolved.
#[codis_bed::test]
fn a_hung_resolver_delays_no_failover() {
    let mut named = Named::start([Kind::Ours; 3], true, 1000);
    for sentinel in &named.sentinels {
        named.house.hang(&sentinel.process);
    }
    let begin = Instant::now();
    named.fail_over("db-2");
    let took = begin.elapsed();
    println!("all sentinels switched {took:?} after the kill (down-after 1 s, resolver hung)");
    // A sentinel that waited for the resolver would never finish.
    assert!(took < Duration::from_secs(20), "{took:?}");
    for sentinel in &mut named.sentinels {
        assert!(!sentinel.log().contains("+tilt"), "{}", sentinel.log());
        // An unknown name is refused, and other clients are served meanwhile.
        let mut asker = sentinel.client();
        asker.write("SENTINEL MONITOR x nowhere 30 1");
        let begin = Instant::now();
        assert_eq!(show(&sentinel.call("PING")), "+PONG");
        assert!(begin.elapsed() < Duration::from_secs(10));
        let refused = show(&asker.read().unwrap());
        assert_eq!(refused, "-ERR Invalid IP address or hostname specified");
        assert!(sentinel.process.stop().success());
    }
}

/// A sentinel starts even if its resolver hangs or does not know the name.
#[codis_bed::test]
fn a_start_does_not_depend_on_the_resolver() {
    let house = House::new();
    let lines = "sentinel resolve-hostnames yes\nsentinel monitor m db-1 30 2\n\
                 sentinel down-after-milliseconds m 500\n";
    let ours = house.program("ours", &Sentinel::our_program());
    let hung = house.program_that_hangs("hung", &Sentinel::our_program());
    for program in [&hung, &ours] {
        let sentinel = Sentinel::run_by(program, lines);
        assert_eq!(
            show(&sentinel.call("SENTINEL GET-MASTER-ADDR-BY-NAME m")),
            "[, 30]"
        );
        wait_for("it is called down", || {
            sentinel.log().contains("+sdown master m  30")
        });
        assert!(sentinel.config().contains("sentinel monitor m db-1 30 2"));
    }
    let sentinel = Sentinel::run_by(&ours, lines);
    let server = Server::start();
    house.names(&[("db-1", &server.host)]);
    wait_for("the name is found later", || {
        sentinel.master() == format!("{} 30", server.host)
    });
}

#[codis_bed::test]
fn a_name_with_an_address_that_refuses_is_used_at_the_other_one() {
    let house = House::new();
    let (hosts, port) = ([own_host(), own_host(), own_host()], free_port("127.0.0.1"));
    let [unused, of_master, of_replica] = &hosts;
    house.names(&[("db-1", unused), ("db-1", of_master)]);
    let start = |host: &String| Server::at(Path::new("redis-server"), host.clone(), port, "");
    let (_master, replica) = (start(of_master), start(of_replica));
    replica
        .client()
        .call(&format!("REPLICAOF {of_master} {port}"));
    let lines = format!("sentinel resolve-hostnames yes\nsentinel monitor m db-1 {port} 1\n");
    let sentinel = Sentinel::run_by(&house.program("ours", &Sentinel::our_program()), &lines);
    wait_for("it knows the replica", || {
        sentinel.master_field("num-slaves") == "1"
    });
    let named = show(&sentinel.call("SENTINEL GET-PRIMARY-ADDR-BY-NAME m"));
    assert!(named.contains(&format!("{of_master},")), "{named}");
    replica.client().call(&format!("REPLICAOF {unused} {port}"));
    wait_for("the replica has the address that answers", || {
        let info = show(&replica.call("INFO replication"));
        info.contains(of_master) && info.contains("master_link_status:up")
    });
}
