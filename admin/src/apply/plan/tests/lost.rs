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
