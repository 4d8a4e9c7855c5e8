use super::*;
use crate::edit;

const USER: &str = "codis-group:demo:1:0000000000000007";

struct Product {
    cluster: Cluster,
    servers: BTreeMap<String, Inspected>,
}

fn server(id: u64, users: &[&str]) -> Inspected {
    let users: Vec<String> = users.iter().map(|it| format!("user {it}")).collect();
    Inspected {
        shown: Shown::of_path(&format!("/server-id-{}/../redis.conf", ServerId(id))),
        masteruser: Some(String::new()),
        users: Some(Users::parse(&users)),
        ..Inspected::default()
    }
}

fn with_user(id: u64) -> Inspected {
    let rule = Binding::password_rule(NO_PASSWORD);
    server(id, &["default on nopass", &format!("{USER} on {rule}")])
}

impl Product {
    fn new(servers: [Inspected; 2]) -> Self {
        let servers = BTreeMap::from_iter(words(["a:1", "b:1"]).into_iter().zip(servers));
        let mut product = Self {
            cluster: Cluster::default(),
            servers,
        };
        product.apply(edit::create_group(&product.cluster, 1).unwrap());
        for addr in ["a:1", "b:1"] {
            product.apply(edit::add_server(&product.cluster, 1, addr, "", "").unwrap());
        }
        product
    }

    fn apply(&mut self, changes: Vec<Change>) {
        changes.iter().for_each(|it| self.cluster.apply(it));
    }

    /// Stores records until a plan has none, and returns its commands for `addr`.
    fn commands(&mut self, addr: &str) -> Vec<String> {
        loop {
            let facts = Facts {
                product: "demo",
                group: 1,
                servers: &self.servers,
                masterauth: "",
                random: 7,
            };
            let mut plan = plan(&self.cluster, &facts);
            let Some(record) = plan.record else {
                let commands = plan.commands.remove(addr).unwrap_or_default();
                return commands.iter().map(|it| it.join(" ")).collect();
            };
            self.apply(store(&self.cluster, 1, self.cluster.identity(1), record));
        }
    }

    fn ids(&self) -> Vec<u64> {
        self.cluster.ids_of(1).map(|(_, id)| id.0).collect()
    }

    fn edit(&mut self, addr: &str) -> &mut Inspected {
        self.servers.get_mut(addr).unwrap()
    }
}

#[test]
fn replicas_use_the_user_only_when_all_servers_have_it() {
    let mut product = Product::new([with_user(1), server(2, &["default on nopass"])]);
    assert!(product.commands("a:1").is_empty());
    let rule = Binding::password_rule(NO_PASSWORD);
    let create = format!("ACL SETUSER {USER} on resetpass {rule} +ping +psync +sync +replconf");
    assert_eq!(product.commands("b:1"), [create]);
    product.servers.remove("b:1");
    assert!(product.commands("a:1").is_empty());
    product.servers.insert("b:1".to_owned(), with_user(2));
    let bind = [
        format!("masteruser {USER}"),
        format!("masterauth {NO_PASSWORD}"),
    ];
    assert_eq!(
        product.commands("a:1"),
        bind.map(|it| format!("CONFIG SET {it}"))
    );
}

#[test]
fn a_server_without_an_id_unbinds_the_group() {
    let mut product = Product::new([with_user(1), with_user(2)]);
    product.commands("a:1");
    product.edit("a:1").masteruser = Some(USER.to_owned());
    product.edit("a:1").masterauth = NO_PASSWORD.to_owned();
    assert!(product.commands("a:1").is_empty());
    product.apply(edit::add_server(&product.cluster, 1, "c:1", "", "").unwrap());
    assert_eq!(
        product.commands("a:1"),
        ["CONFIG SET masterauth ", "CONFIG SET masteruser "]
    );
}

#[test]
fn only_a_replacement_changes_an_id_and_a_stranger_gets_no_command() {
    let mut product = Product::new([with_user(1), with_user(2)]);
    product.commands("a:1");
    for other in [
        server(9, &["default on nopass"]),
        with_user(1),
        Inspected::default(),
    ] {
        *product.edit("b:1") = other;
        assert!(product.commands("b:1").is_empty());
        assert_eq!(product.ids(), [1, 2]);
    }
    *product.edit("b:1") = with_user(9);
    product.edit("b:1").shown.replaces = Some(ServerId(2));
    assert_eq!(product.commands("b:1").len(), 2);
    assert_eq!(product.ids(), [1, 9]);
}

#[test]
fn restored_records_adopt_the_binding_of_their_own_servers_only() {
    let mut product = Product::new([with_user(1), with_user(2)]);
    let own = "codis-group:demo:1:0000000000000003";
    product.edit("a:1").masteruser = Some(own.to_owned());
    product.edit("b:1").masteruser = Some("codis-group:demo:2:0000000000000003".to_owned());
    assert!(product.commands("b:1").is_empty());
    assert_eq!(product.ids(), [1]);
    assert_eq!(product.cluster.identity(1).unwrap().user, own);
}

#[test]
fn the_user_has_the_passwords_of_the_replication_user() {
    let [old, new, other] = ["old", "new", "other"].map(Binding::password_rule);
    let users = [
        format!("default on {other}"),
        format!("copy on {old} {new} +psync"),
    ];
    let mut product = Product::new([1, 2].map(|id| server(id, &[&users[0], &users[1]])));
    product.edit("b:1").masterauth = "old".to_owned();
    let command = product.commands("a:1").remove(0);
    assert!(command.contains(&old) && command.contains(&new) && !command.contains(&other));
}
