//! The proxy's categories and key access, compared with those of a real server.

use std::collections::BTreeSet;

use codis_acl::proxy::{self, Commands};
use codis_acl::{Denied, Table};
use codis_core::command;
use codis_core::resp::Value;

use super::Class;
use super::requests::{Requests, SCRIPTS, WITH_KEYS, fill};
use crate::harness::{Client, Server};

/// A command or subcommand in the reply of `COMMAND`.
pub(super) struct Listed {
    pub name: String,
    pub arity: i64,
    pub is_container: bool,
    categories: BTreeSet<String>,
}

/// Returns the server's commands, sorted by name so that a seed always draws the same ones.
pub(super) fn of_server(client: &mut Client) -> Vec<Listed> {
    let mut entries = client.run(&["COMMAND"]).as_array().unwrap().to_vec();
    let mut listed = Vec::new();
    while let Some(entry) = entries.pop() {
        let entry = entry.as_array().unwrap();
        let subcommands = entry[9].as_array().unwrap();
        listed.push(Listed {
            name: entry[0].as_str().unwrap().to_ascii_lowercase(),
            arity: entry[1].as_int().unwrap(),
            is_container: !subcommands.is_empty(),
            categories: words(&entry[6]),
        });
        entries.extend_from_slice(subcommands);
    }
    listed.sort_by(|a, b| a.name.cmp(&b.name));
    listed
}

fn words(reply: &Value) -> BTreeSet<String> {
    let word = |it: &Value| it.as_str().unwrap().trim_start_matches('@').to_owned();
    reply.as_array().unwrap().iter().map(word).collect()
}

#[codis_bed::test]
fn commands_are_in_the_categories_of_a_server() {
    let server = Server::start(&[]);
    let mut client = server.client();
    let catalog = Commands::catalog();
    let mut listed = of_server(&mut client);
    assert!(listed.len() > 300);
    // WAIT is in @blocking since Redis 7.2, and Redis puts vector set commands in no category.
    listed.retain(|it| it.name != "wait" && !it.name.starts_with('v'));
    for command in &listed {
        let name = &command.name;
        let row = catalog.find(name);
        let row = row.unwrap_or_else(|| panic!("add {name} to facts.txt"));
        let ours = catalog.categories_of(row).iter().map(|&it| it.to_owned());
        assert_eq!(ours.collect::<BTreeSet<_>>(), command.categories, "{name}");
    }
    let known: BTreeSet<String> = listed.into_iter().map(|it| it.name).collect();
    for category in words(&client.run(&["ACL", "CAT"])) {
        let ours = words(&proxy::categories(Some(category.as_bytes())));
        let real = words(&client.run(&["ACL", "CAT", &category]));
        assert_eq!(&ours & &known, &real & &known, "{category}");
    }
}

/// Tries every command with each kind of access to its first key and to its other arguments.
#[codis_bed::test]
fn keys_need_the_access_that_a_server_requires() {
    const RULES: [&str; 7] = ["on", "nopass", "+@all", "&*", "%R~r", "%W~w", "~both"];
    const KEYS: [&str; 4] = ["r", "w", "both", "none"];
    let server = Server::start(&[]);
    let mut client = server.client();
    let setuser = [&["ACL", "SETUSER", "u"][..], &RULES].concat();
    assert_eq!(client.text(&setuser), "OK");
    let line = format!("user u {}", RULES.join(" "));
    let users = proxy::parse_file("f", line.as_bytes()).unwrap();
    let user = users.get("u").unwrap();
    let mut plain = Requests::of(&of_server(&mut client)).plain;
    // Redis requires write access for the vector set commands that only read.
    plain.retain(|template| !template.starts_with('v'));
    assert!(plain.len() > 140, "{}", plain.len());
    let special = WITH_KEYS.iter().chain(SCRIPTS).copied();
    let mut differences = Vec::new();
    for template in plain.iter().map(String::as_str).chain(special) {
        for (first, others) in KEYS.into_iter().flat_map(|a| KEYS.map(|b| (a, b))) {
            let mut next = first;
            let line = fill(template, || std::mem::replace(&mut next, others));
            let args: Vec<&str> = line.split(' ').collect();
            let command = command::lookup(args[0].as_bytes()).unwrap();
            let ours = match user.verdict(command, 0, &args[..]) {
                Ok(()) | Err(Denied::Script { .. }) => Class::Allowed,
                Err(denied) => Class::of_text(&denied.error("u")),
            };
            let real = client.run(&[&["ACL", "DRYRUN", "u"][..], &args].concat());
            let real = real.as_str().unwrap_or_else(|| panic!("{line}: {real:?}"));
            if ours != Class::of_text(real) {
                differences.push(format!("{line}: {ours:?}; server: {real}"));
            }
        }
    }
    assert!(differences.is_empty(), "{differences:#?}");
}
