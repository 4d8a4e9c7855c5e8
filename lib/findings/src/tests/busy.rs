//! Processes that run, but are slow, blocked or overloaded.

use super::*;

impl Product {
    fn with_member() -> Self {
        let mut product = Self::healthy();
        let set = GroupSet {
            members: vec![REPLICA.to_owned()],
            ..GroupSet::default()
        };
        product.stats.write_ack.sets.insert("1".to_owned(), set);
        product
    }

    fn stall(&mut self, addr: &str) {
        let poll = self.stats.group.stats.get_mut(addr).unwrap();
        (poll.error, poll.timeout) = (None, true);
        self.facts.listening.insert(addr.to_owned());
    }
}

#[test]
fn a_master_is_only_slow_while_the_sentinels_wait_for_it() {
    for (monitor, is_slow) in [
        ("last-ok-ping-reply:2000", true),
        ("last-ok-ping-reply:2000 flags:s_down", false),
        ("last-ok-ping-reply:6000", false),
    ] {
        let mut product = Product::healthy();
        product.stats.group.stats.get_mut(MASTER).unwrap().timeout = true;
        let text = format!("no connection to master ({})", Problem::UNANSWERED);
        let problem = Problem::new(Problem::WRITES_FAIL, "master-unreachable", 1, text);
        product.proxy().problems.push(problem);
        let sentinels = product.stats.sentinels.stats.values_mut();
        let monitors = sentinels.flat_map(|it| it.sentinel.values_mut());
        monitors.for_each(|it| it.master.extend(fields(monitor)));
        let finding = product.verdict().findings.remove(0);
        assert_eq!(finding.severity == Severity::Warning, is_slow, "{monitor}");
        assert_eq!(finding.command.ends_with("SLOWLOG GET"), is_slow);
    }
}

#[test]
fn no_advice_discards_a_server_whose_kernel_answers() {
    for stalled in [&[][..], &[MASTER], &[REPLICA], &[MASTER, REPLICA]] {
        let mut product = Product::with_member();
        product.kill(MASTER);
        product.kill(REPLICA);
        stalled.iter().for_each(|addr| product.stall(addr));
        let text = format!("{:?}", product.verdict());
        assert_eq!(text.contains("--force"), stalled.is_empty(), "{text}");
        assert_eq!(text.contains("group-lost"), stalled.is_empty(), "{text}");
        assert_ne!(text.contains("is blocked"), stalled.is_empty(), "{text}");
    }
}

#[test]
fn a_script_is_reported_with_the_commands_that_end_it() {
    for (addr, kill) in [(MASTER, "SCRIPT KILL"), (REPLICA, "FUNCTION KILL")] {
        let mut product = Product::with_member();
        let error = RemoteError::new(format!("BUSY You can only call {kill} or SHUTDOWN NOSAVE."));
        product.stats.group.stats.get_mut(addr).unwrap().error = Some(error);
        let finding = product.verdict().findings.remove(0);
        assert!(finding.command.ends_with(kill), "{finding:?}");
        assert!(finding.last_resort.ends_with("SHUTDOWN NOSAVE"));
    }
}

#[test]
fn a_busy_master_is_a_warning_unless_all_proxies_see_no_harm() {
    let mut product = Product::healthy();
    product.set(MASTER, "used_cpu_sys_main_thread:0");
    product.set(MASTER, "server_time_usec:0 used_cpu_user_main_thread:0");
    product.verdict();
    product.set(MASTER, "server_time_usec:1e7 used_cpu_user_main_thread:9");
    assert_eq!(product.codes(), "warning group-overloaded");
    let mut report = |proxy: &str, overloads| {
        product.facts.overloads.insert(proxy.to_owned(), overloads);
        product.codes()
    };
    assert_eq!(report("a:11080", vec![]), "warning group-overloaded");
    assert_eq!(report("b:11080", vec![]), "info group-overloaded");
    let overload = |client: &str, waited_ms| Overload {
        server: MASTER.to_owned(),
        client: client.to_owned(),
        waited_ms,
        ..Overload::default()
    };
    let (notice, both) = (
        "info group-overloaded",
        "warning group-overloaded+group-overloaded",
    );
    assert_eq!(report("b:11080", vec![overload("app:1", 200)]), both);
    // A backlog alone is a bulk load, until the clients of another proxy wait.
    assert_eq!(report("b:11080", vec![overload("app:1", 0)]), notice);
    assert_eq!(report("a:11080", vec![overload("", 200)]), both);
    assert_eq!(report("b:11080", vec![]), notice);
    assert_eq!(product.reasons(), "");
}

#[test]
fn a_proxy_that_is_slow_to_come_online_is_a_problem() {
    let mut product = Product::healthy();
    product.proxy().online = false;
    assert_eq!(product.reasons(), "proxy-offline");
}
