//! The clients of proxies, and the proxies that a proxy asks about them.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

/// What the dashboard sends a proxy about its place in the product.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Membership {
    /// The admin addresses of the other proxies, by token.
    pub peers: BTreeMap<String, String>,
    /// The proxy's host is drained.
    pub is_drained: bool,
}

impl Membership {
    /// Returns a checksum, by which the dashboard recognizes an outdated copy.
    pub fn digest(&self) -> u32 {
        crc32fast::hash(&crate::json::encode(self))
    }
}

/// A connection to a proxy. It displays as a line of `CLIENT LIST`.
#[allow(missing_docs, reason = "the names are those of CLIENT LIST")]
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientInfo {
    pub id: u64,
    pub addr: String,
    pub laddr: String,
    pub name: String,
    pub age: u64,
    pub idle: u64,
    pub flags: String,
    pub db: u16,
    pub sub: usize,
    pub psub: usize,
    pub ssub: usize,
    /// The number of queued commands, in a transaction.
    pub multi: Option<usize>,
    pub watch: usize,
    pub qbuf: usize,
    pub qbuf_free: usize,
    pub multi_mem: usize,
    pub omem: usize,
    pub tot_mem: usize,
    pub cmd: String,
    pub user: String,
    /// False before a login, when `user` is only the default.
    pub is_logged_in: bool,
    pub resp: i64,
    pub lib_name: String,
    pub lib_ver: String,
    pub tot_net_in: u64,
    pub tot_net_out: u64,
    pub tot_cmds: u64,
}

impl ClientInfo {
    /// Returns the address without its port.
    pub fn host(&self) -> &str {
        crate::addr::host_of(&self.addr)
    }

    fn kind(&self) -> &'static str {
        match self.flags.contains('P') {
            true => "pubsub",
            false => "normal",
        }
    }
}

impl fmt::Display for ClientInfo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let multi = self.multi.map_or(-1, |count| count as i64);
        let fields: [(&str, &dyn fmt::Display); 34] = [
            ("id", &self.id),
            ("addr", &self.addr),
            ("laddr", &self.laddr),
            ("fd", &-1),
            ("name", &self.name),
            ("age", &self.age),
            ("idle", &self.idle),
            ("flags", &self.flags),
            ("db", &self.db),
            ("sub", &self.sub),
            ("psub", &self.psub),
            ("ssub", &self.ssub),
            ("multi", &multi),
            ("watch", &self.watch),
            ("qbuf", &self.qbuf),
            ("qbuf-free", &self.qbuf_free),
            ("argv-mem", &0),
            ("multi-mem", &self.multi_mem),
            ("rbs", &0),
            ("rbp", &0),
            ("obl", &0),
            ("oll", &0),
            ("omem", &self.omem),
            ("tot-mem", &self.tot_mem),
            ("events", &"r"),
            ("cmd", &self.cmd),
            ("user", &self.user),
            ("redir", &-1),
            ("resp", &self.resp),
            ("lib-name", &self.lib_name),
            ("lib-ver", &self.lib_ver),
            ("tot-net-in", &self.tot_net_in),
            ("tot-net-out", &self.tot_net_out),
            ("tot-cmds", &self.tot_cmds),
        ];
        for (index, (name, value)) in fields.into_iter().enumerate() {
            write!(f, "{}{name}={value}", if index == 0 { "" } else { " " })?;
        }
        Ok(())
    }
}

/// Selects the clients that meet all its conditions. An unknown member is an error, because
/// ignoring it would select more clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct ClientFilter {
    /// One of these ids, if there are any.
    pub ids: Vec<u64>,
    /// The client's address.
    pub addr: Option<String>,
    /// The client's address without its port.
    pub host: Option<String>,
    /// The address that it has connected to.
    pub laddr: Option<String>,
    /// Its name.
    pub name: Option<String>,
    /// Its user.
    pub user: Option<String>,
    /// `normal` or `pubsub`; other types select nothing.
    #[serde(rename = "type")]
    pub kind: Option<String>,
    /// It has been connected for at least so many seconds.
    pub age_min: u64,
    /// Not the client with this id.
    pub except: Option<u64>,
    /// It has logged in as this user.
    pub owner: Option<String>,
    /// A client asks, so `proxy_allow_client_kill` applies.
    pub is_for_client: bool,
}

impl ClientFilter {
    /// The most ids. Each proxy compares each of its clients with all of them.
    pub const IDS_MAX: usize = 1024;
    /// The most bytes of a text. No client has a longer name.
    pub const TEXT_BYTES_MAX: usize = 1024;

    /// Checks the limits of a filter that other proxies will get.
    ///
    /// # Errors
    /// The limit that it exceeds.
    pub fn check(&self) -> Result<(), String> {
        let (ids, bytes) = (Self::IDS_MAX, Self::TEXT_BYTES_MAX);
        let texts = [&self.addr, &self.host, &self.laddr, &self.name, &self.user];
        if self.ids.len() > ids {
            Err(format!("a filter may have {ids} ids: divide the command"))
        } else if texts.into_iter().flatten().any(|it| it.len() > bytes) {
            Err(format!("a value of a filter may have {bytes} bytes"))
        } else {
            Ok(())
        }
    }

    /// Returns true if it selects the client.
    pub fn matches(&self, client: &ClientInfo) -> bool {
        let texts = [
            (&self.addr, client.addr.as_str()),
            (&self.host, client.host()),
            (&self.laddr, &client.laddr),
            (&self.name, &client.name),
            (&self.user, &client.user),
            (&self.kind, client.kind()),
            (&self.owner, &client.user),
        ];
        let is_met = |(wanted, has): (&Option<String>, &str)| wanted.iter().all(|it| it == has);
        (self.ids.is_empty() || self.ids.contains(&client.id))
            && texts.into_iter().all(is_met)
            && client.age >= self.age_min
            && self.except != Some(client.id)
            && (self.owner.is_none() || client.is_logged_in)
    }
}

/// How to rank clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientQuery {
    /// Which clients to include.
    pub filter: ClientFilter,
    /// Add up the clients that have this in common.
    pub group_by: Option<GroupBy>,
    /// Rank by bytes instead of requests.
    pub by_bytes: bool,
    /// The most rows.
    pub limit: Option<usize>,
}

/// What the clients in one row have in common.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum GroupBy {
    Host,
    Name,
    User,
}

/// The load of one client, or of several.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientLoad {
    /// The address of the client, or what the clients have in common.
    pub label: String,
    /// The number of connections.
    pub connections: usize,
    /// Requests per second.
    pub requests: f64,
    /// Bytes of requests and replies per second.
    pub bytes: f64,
    /// The admin address of the proxy of a single client.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub proxy: String,
    /// A single client.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientInfo>,
}

impl ClientLoad {
    /// Returns the loads of a proxy's clients from two lists that are `seconds` apart.
    pub fn between(
        proxy: &str,
        (before, after): (&[ClientInfo], Vec<ClientInfo>),
        seconds: f64,
    ) -> Vec<Self> {
        let totals = |it: &ClientInfo| (it.tot_cmds, it.tot_net_in + it.tot_net_out);
        let before: BTreeMap<_, _> = before.iter().map(|it| (it.id, totals(it))).collect();
        let load = |client: ClientInfo| {
            // A client may also be absent because it did not match the filter yet.
            let unlisted = ((0, 0), seconds.max(client.age as f64));
            let (old, seconds) = before.get(&client.id).map_or(unlisted, |it| (*it, seconds));
            let new = totals(&client);
            Self {
                label: client.addr.clone(),
                connections: 1,
                requests: new.0.saturating_sub(old.0) as f64 / seconds,
                bytes: new.1.saturating_sub(old.1) as f64 / seconds,
                proxy: proxy.to_owned(),
                client: Some(client),
            }
        };
        after.into_iter().map(load).collect()
    }
}

/// The clients of all proxies.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ClientRanking {
    /// In descending order.
    pub rows: Vec<ClientLoad>,
    /// The number of connections that match, including those past the limit.
    pub connections: usize,
    /// Why proxies are not included, by admin address.
    pub missing: BTreeMap<String, String>,
}

impl ClientRanking {
    /// Groups and sorts the loads of single clients.
    pub fn of(mut rows: Vec<ClientLoad>, query: &ClientQuery) -> Self {
        let connections = rows.len();
        if let Some(by) = query.group_by {
            rows = grouped(&rows, by);
        }
        let figure = |it: &ClientLoad| {
            if query.by_bytes {
                it.bytes
            } else {
                it.requests
            }
        };
        rows.sort_by(|a, b| {
            let by_load = figure(b).total_cmp(&figure(a));
            by_load.then_with(|| (b.connections, &a.label).cmp(&(a.connections, &b.label)))
        });
        rows.truncate(query.limit.unwrap_or(usize::MAX));
        Self {
            rows,
            connections,
            missing: BTreeMap::new(),
        }
    }
}

fn grouped(rows: &[ClientLoad], by: GroupBy) -> Vec<ClientLoad> {
    let mut sums: BTreeMap<&str, ClientLoad> = BTreeMap::new();
    for (row, client) in rows.iter().filter_map(|it| Some((it, it.client.as_ref()?))) {
        let label = match by {
            GroupBy::Host => client.host(),
            GroupBy::Name => &client.name,
            GroupBy::User => &client.user,
        };
        let sum = sums.entry(label).or_default();
        label.clone_into(&mut sum.label);
        sum.connections += 1;
        sum.requests += row.requests;
        sum.bytes += row.bytes;
    }
    sums.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn client(id: u64, addr: &str, requests: u64) -> ClientInfo {
        ClientInfo {
            id,
            addr: addr.to_owned(),
            user: "default".to_owned(),
            tot_cmds: requests,
            ..ClientInfo::default()
        }
    }

    #[test]
    fn clients_are_ranked_by_their_present_load() {
        let before = [client(1, "a:1", 1000), client(2, "b:1", 10)];
        let after = [(1, "a:1", 1002), (2, "b:1", 16), (3, "b:2", 4)];
        let after = after.map(|(id, addr, requests)| client(id, addr, requests));
        let query = ClientQuery {
            group_by: Some(GroupBy::Host),
            ..ClientQuery::default()
        };
        let loads = ClientLoad::between("p", (&before, after.into()), 2.0);
        let rows = ClientRanking::of(loads, &query).rows;
        let shown = |it: &ClientLoad| format!("{} {} {}", it.label, it.connections, it.requests);
        assert_eq!(Vec::from_iter(rows.iter().map(shown)), ["b 2 5", "a 1 1"]);
    }

    #[test]
    fn a_connection_without_a_login_belongs_to_no_user() {
        let filter = ClientFilter {
            owner: Some("default".to_owned()),
            ..ClientFilter::default()
        };
        let mut client = client(1, "a:1", 0);
        assert!(!filter.matches(&client));
        client.is_logged_in = true;
        assert!(filter.matches(&client));
    }
}
