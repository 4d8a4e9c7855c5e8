use codis_core::write_ack::WriteAck;

use super::*;
use crate::apply::cluster::Coordinator;
use crate::setup::layout::tests::{bundle, ip, layout, machine};

fn rendered(layout: &Layout, host: u8) -> Installation {
    let bundle = bundle(layout, host);
    render(layout, &bundle.host, &bundle.secrets).unwrap()
}

fn text<'a>(installation: &'a Installation, path: &str) -> &'a str {
    let file = installation.files.iter().find(|it| it.path.ends_with(path));
    &file.unwrap().text
}

#[test]
fn the_files_have_the_recommended_settings_and_a_password_for_each_port() {
    let files = rendered(&layout(3), 1);
    let all = ["/dashboard.toml", "/proxy.toml"]
        .map(|it| text(&files, it))
        .concat();
    let settings = RECOMMENDED.lines().skip_while(|it| *it != "[dashboard]");
    let settings: Vec<&str> = settings.filter(|it| it.contains(" = ")).collect();
    assert!(settings.len() > 5 && settings.iter().all(|it| all.contains(&format!("\n{it}\n"))));
    for (path, line) in [
        ("/proxy.toml", "session_auth = \"<client-password>\""),
        ("/proxy.toml", "admin_auth = \"<admin-password>\""),
        ("/dashboard.toml", "admin_auth = \"<admin-password>\""),
        ("/sentinel.conf", "requirepass \"<sentinel-password>\""),
        ("/6380.conf", "requirepass \"<server-password>\""),
        ("/6380.conf", "appendonly yes"),
        (
            "/codis-fe",
            "CODIS_ADMIN_AUTH_FILE=/etc/codis/secrets/admin-password",
        ),
        ("/etcd.env", "ETCD_CLIENT_CERT_AUTH=true"),
        ("/etcd.env", "ETCD_PEER_CLIENT_CERT_AUTH=true"),
    ] {
        assert!(
            text(&files, path).lines().any(|it| it == line),
            "{path}: {line}"
        );
    }
    let server = text(&files, "/6380.conf").lines();
    let own = server.filter(|it| {
        ["port ", "maxmemory "]
            .iter()
            .any(|key| it.starts_with(key))
    });
    assert_eq!(Vec::from_iter(own), ["port 6380", "maxmemory 5793382400"]);
}

#[test]
fn the_files_leave_the_protections_to_the_defaults_unless_the_description_differs() {
    const KEYS: [&str; 4] = [
        "appendfsync",
        "proxy_write_ack",
        "ha_read_lease",
        "proxy_read_ack",
    ];
    let written = |layout: &Layout| {
        let files = rendered(layout, 1);
        let all = ["/6379.conf", "/dashboard.toml", "/proxy.toml"].map(|it| text(&files, it));
        let lines = all.into_iter().flat_map(str::lines);
        Vec::from_iter(lines.filter(|it| KEYS.iter().any(|key| it.starts_with(key)))).join(", ")
    };
    let (mut cache, mut other) = (layout(3), layout(3));
    assert_eq!(written(&cache), "");
    cache.prefer_speed();
    assert_eq!(
        written(&cache),
        "appendfsync everysec, proxy_read_ack = false"
    );
    other.wanted.write_ack = Some(WriteAck::Replicas(1));
    assert_eq!(written(&other), "ha_read_lease = true");
    other.wanted.write_ack = Some(WriteAck::Replicas(0));
    assert_eq!(written(&other), "proxy_write_ack = 0, ha_read_lease = true");
}

#[test]
fn a_host_of_servers_gets_only_their_secrets() {
    let mut layout = layout(6);
    layout.cluster.uses_tls = true;
    let names = |host| {
        Vec::from_iter(
            bundle(&layout, host)
                .secrets
                .0
                .keys()
                .map(|it| it.file_name()),
        )
    };
    assert_eq!(
        names(1),
        [
            "server-password",
            "sentinel-password",
            "tls-ca.pem",
            "tls.pem"
        ]
    );
    assert!((1..=6).flat_map(names).all(|it| !it.contains(".key")));
    let units = Vec::from_iter(rendered(&layout, 1).units.into_iter().map(|it| it.name));
    assert_eq!(
        units,
        ["codis-server@6379.service", "codis-server@6380.service"]
    );
}

#[test]
fn each_option_reaches_its_files() {
    let mut layout = layout(3);
    let cluster = &mut layout.cluster;
    (cluster.is_cache, cluster.uses_tls) = (true, true);
    cluster.sentinel_masters = vec!["a".to_owned(), "b".to_owned()];
    cluster.coordinator = Some(Coordinator {
        kind: "zookeeper",
        addr: "z:2181".to_owned(),
    });
    cluster
        .hosts
        .iter_mut()
        .for_each(|it| it.roles.retain(|it| *it != Role::Etcd));
    let files = rendered(&layout, 1);
    for (path, part) in [
        ("/6379.conf", "\nmaxmemory-policy allkeys-lru\n"),
        ("/6379.conf", "\nport 0\ntls-port 6379\n"),
        ("/sentinel.conf", "\nport 0\ntls-port 26379\n"),
        ("/dashboard.toml", "\nmigration_allow_eviction = true\n"),
        (
            "/dashboard.toml",
            "\ncoordinator_name = \"zookeeper\"\ncoordinator_addr = \"z:2181\"\n",
        ),
        ("/codis-fe", " --zookeeper=z:2181"),
        ("/proxy.toml", "\nproxy_tls_only = true\n"),
        ("/proxy.toml", "\nproxy_sentinel_masters = \"a,b\"\n"),
        ("/tls/environment", "\nCODIS_TLS_HTTP=on\n"),
    ] {
        assert!(text(&files, path).contains(part), "{path}: {part}");
    }
    assert!(!text(&files, "/6379.conf").contains("noeviction"));
    assert!(files.units.iter().all(|it| it.name != ETCD_UNIT));
}

#[test]
fn a_new_address_restarts_no_server_sentinel_or_etcd_of_a_survivor() {
    let mut replaced = layout(3);
    replaced.replace(ip(2), &machine(12)).unwrap();
    let (before, after) = (rendered(&layout(3), 1), rendered(&replaced, 1));
    let changed = before
        .files
        .iter()
        .zip(&after.files)
        .filter(|it| it.0.text != it.1.text);
    let units = Vec::from_iter(changed.filter_map(|it| it.0.unit.as_deref()));
    assert_eq!(
        units,
        ["codis-dashboard.service", "codis-fe.service", PROXY_UNIT]
    );
    let kept = after.files.iter().filter(|it| it.path != DESCRIPTION);
    assert!(kept.into_iter().all(|it| !it.text.contains("10.0.0.2:")));
}
