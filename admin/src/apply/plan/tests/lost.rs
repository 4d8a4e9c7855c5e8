//! The removal of a host that a description has replaced.

use super::*;

const NAMES: &str = "write_ack = 'sync'\n[cluster]\nname = 'shop'\nmaxmemory = '1gb'";

/// Describes one group and three sentinels, with the second host at this address.
fn with_second(host: &str, replaces: &str) -> Description {
    let sentinels = ["10.0.0.1", host, "10.0.0.3"].map(|it| format!("{it}:2"));
    let text = format!(
        "sentinels = {sentinels:?}\n{NAMES}\n\
         [[hosts]]\naddress = '{host}'\nreplaces = [{replaces}]\n\
         [[groups]]\nid = 1\nservers = ['10.0.0.1:1', '{host}:1']"
    );
    file::parse(&text).unwrap()
}

/// Returns the replacement of 10.0.0.2, and the product before that host is lost.
fn replacement() -> (Description, State) {
    let (old, new) = (
        with_second("10.0.0.2", ""),
        with_second("10.0.0.12", "'10.0.0.2'"),
    );
    let mut state = model::empty();
    model::start(&mut state, &old);
    model::start(&mut state, &new);
    model::apply(&mut state, &old, NONE);
    state.proxies.insert("10.0.0.2:3".to_owned(), false);
    (new, state)
}

fn lose(state: &mut State) {
    stop(state, "10.0.0.2:1");
    stop(state, "10.0.0.2:2");
}

#[test]
fn a_lost_host_is_removed_without_any_flag() {
    let (new, mut state) = replacement();
    lose(&mut state);
    let expected = [
        "remove proxy 10.0.0.2:3",
        "remove sentinel 10.0.0.2:2",
        "add 10.0.0.12:1 to group 1",
        "make 10.0.0.12:1 a replica in group 1",
        "add sentinel 10.0.0.12:2",
        "remove 10.0.0.2:1 from group 1",
    ];
    assert_eq!(steps(&new, &state, NONE), expected);
}

#[test]
fn no_flag_removes_a_host_that_answers_or_may_have_the_last_copy() {
    let (new, mut state) = replacement();
    let has = |state: &State, text: &str| {
        plan(&new, state, BOTH)
            .waits
            .iter()
            .any(|it| it.contains(text))
    };
    assert!(has(&state, "10.0.0.2 is not lost"));
    lose(&mut state);
    let mut proxy_runs = state.clone();
    proxy_runs.proxies.insert("10.0.0.2:3".to_owned(), true);
    assert!(has(&proxy_runs, "10.0.0.2:3 answers"));
    stop(&mut state, "10.0.0.1:1");
    assert!(has(&state, "last copy of group 1"));
}

#[test]
fn a_new_product_without_a_mode_gets_the_line_to_add() {
    let advice = |head, state: &State| plan(&wanted(head, "1=ab"), state, NONE).advice;
    assert!(
        advice("", &running())
            .unwrap()
            .ends_with("write_ack = \"sync\"")
    );
    assert_eq!(advice("write_ack = 0", &running()), None);
    assert_eq!(advice("", &product("", "1=ab")), None);
}

#[test]
fn only_the_servers_and_the_groups_of_a_removed_host_need_no_flag() {
    let described = |more: &str, groups: &[[u8; 3]]| {
        let groups = groups.iter().map(|[id, a, b]| {
            format!("[[groups]]\nid = {id}\nservers = ['10.0.0.{a}:{id}', '10.0.0.{b}:{id}']\n")
        });
        let (groups, head) = (String::from_iter(groups), NAMES.replace("'sync'", "0"));
        file::parse(&format!(
            "{head}\n[[hosts]]\naddress = '10.0.0.1'\n{more}\n{groups}"
        ))
        .unwrap()
    };
    let old = described("", &[[1, 1, 4], [2, 4, 1], [3, 2, 3]]);
    let new = described(
        "[[removed]]\naddress = '10.0.0.4'\ngroups = [2]",
        &[[1, 1, 2]],
    );
    let mut state = model::empty();
    model::start(&mut state, &old);
    model::start(&mut state, &new);
    model::apply(&mut state, &old, NONE);
    state.proxies.insert("10.0.0.4:3".to_owned(), true);
    let expected = [
        "add 10.0.0.2:1 to group 1",
        "make 10.0.0.2:1 a replica in group 1",
        "remove 10.0.0.4:1 from group 1",
        "migrate all slots away from group 2",
        "remove group 2 with its servers",
    ];
    assert_eq!(steps(&new, &state, NONE), expected);
    state.proxies.insert("10.0.0.4:3".to_owned(), false);
    assert_eq!(steps(&new, &state, NONE)[0], "remove proxy 10.0.0.4:3");
}

#[test]
fn a_replica_that_is_too_old_for_its_master_is_refused_with_both_versions() {
    let (new, mut state) = replacement();
    lose(&mut state);
    for (addr, version) in [("10.0.0.1:1", "8.0.2"), ("10.0.0.12:1", "7.0.15")] {
        let field = |name: &str| (name == "redis_version").then_some(version);
        model::info(&mut state, addr).abilities = codis_core::applies::Abilities::read(field);
    }
    let refusal = plan(&new, &state, NONE).refusals.concat();
    assert!(
        refusal.contains("Redis 7.0, which cannot follow Redis 8.0"),
        "{refusal}"
    );
    let late = [step::not_in_sync(1, "10.0.0.12:1")];
    assert_eq!(hopeless(&new, &state, &late), Some(refusal));
    assert_eq!(hopeless(&new, &state, &[]), None);
}
