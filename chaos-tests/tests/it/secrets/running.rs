//! Secrets of a running product, and those in the environment.

use std::collections::BTreeSet;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codis_bed::process::{Process, Spec, free_port, local, neighbour};
use codis_bed::product::{Bed, PRODUCT, call_with, until};
use codis_bed::wait::WAIT_MAX;
use codis_core::xauth;
use codis_runtime::peer::{Login, Peer};

use super::{
    DASHBOARD, FE, HA, MARK, PROXY, Place, SENTINEL, SERVER, WATCHDOG, reveals, secret_keys,
};

const ADMIN: &str = "codis-admin -v --dashboard=ADDR";
const IMPORT: &str = "codis-admin -v --dashboard=ADDR --verify \
                      --from=rediss://127.0.0.1:CLOSED?ca=none";
const FE_ETCD: &str = "codis-fe --listen=127.0.0.1:BUSY --etcd=127.0.0.1:CLOSED";
/// The state directory is a file, so it does not wait for sentinels.
const SERVER_ASKING: &str = "--state-dir server.conf";

/// Each variable that holds a secret, and the command lines that read it.
const VARIABLES: &[(&str, &[&str])] = &[
    ("CODIS_ADMIN_AUTH", &[ADMIN, FE, HA, WATCHDOG]),
    ("CODIS_ETCD_AUTH", &[FE_ETCD]),
    ("CODIS_FROM_AUTH", &[IMPORT]),
    ("CODIS_FROM_KEY_FILE_PASS", &[IMPORT]),
    ("CODIS_FROM_SENTINEL_AUTH", &[IMPORT]),
    ("CODIS_PRODUCT_AUTH", &[PROXY, DASHBOARD, WATCHDOG, IMPORT]),
    ("CODIS_PRODUCT_AUTH_PASS", &[PROXY, DASHBOARD, WATCHDOG]),
    ("CODIS_PROXY_SENTINEL_AUTH", &[PROXY]),
    ("CODIS_SENTINEL_AUTH", &[SERVER_ASKING]),
    ("CODIS_SENTINEL_SERVER_PASS", &[DASHBOARD]),
    ("CODIS_SESSION_AUTH", &[PROXY]),
    ("CODIS_TLS_KEY_FILE_PASS", &[ADMIN, FE, HA]),
    ("CODIS_ZOOKEEPER_AUTH", &[WATCHDOG]),
];

/// Collects the names of password variables that the sources below `dir` have in quotes.
fn variables_in(dir: &Path, names: &mut BTreeSet<String>) {
    for entry in std::fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("tests") {
            variables_in(&path, names);
        } else if path.extension().is_some_and(|it| it == "rs") {
            let text = std::fs::read_to_string(path).unwrap();
            let quoted = text.split('"').filter(|it| it.starts_with("CODIS_"));
            let ends = ["AUTH", "PASS", "PASSWORD", "SECRET", "TOKEN"];
            let secrets = quoted.filter(|it| ends.iter().any(|end| it.ends_with(end)));
            names.extend(secrets.filter(|it| !it.contains(' ')).map(str::to_owned));
        }
    }
}

#[codis_bed::test]
fn each_secret_variable_is_tested() {
    let (root, mut names) = (Path::new(env!("CARGO_MANIFEST_DIR")), BTreeSet::new());
    for dir in [
        "admin",
        "dashboard",
        "fe",
        "ha",
        "lib",
        "proxy",
        "sentinel",
        "server",
    ] {
        variables_in(&root.join("..").join(dir), &mut names);
    }
    let listed = VARIABLES.iter().map(|(name, _)| (*name).to_owned());
    let listed: BTreeSet<String> = listed.collect();
    assert_eq!(names, listed, "add the variable to VARIABLES");
}

#[codis_bed::test]
async fn errors_about_variables_have_no_secret() {
    let (place, bed) = (Place::new(), Bed::new());
    let dashboard = bed.dashboard().await;
    place.write("settings.toml", "");
    place.write("latin", "§¤\n");
    place.write("lines", "§\n§ \n");
    let sentinels = ("CODIS_SENTINELS", "127.0.0.1:CLOSED");
    for (name, lines) in VARIABLES {
        let of_file = &*format!("{name}_FILE");
        for line in *lines {
            let line = line
                .replace("ADDR", &dashboard.addr)
                .replace(SERVER_ASKING, &format!("{SERVER} {SERVER_ASKING}"));
            for (variable, cause) in [
                ((*name, "§¤"), "is not UTF-8"),
                ((*name, "§\r"), "has white space"),
                ((of_file, "§"), "names no existing file"),
                ((of_file, "latin"), "not UTF-8 text"),
                ((of_file, "lines"), "has white space"),
            ] {
                let (_, output) = place.run(&line, &[variable, sentinels]).await;
                let is_named = output.contains(name) && output.contains(cause);
                assert!(is_named, "{line} {variable:?}: {output}");
            }
        }
    }
    place.run(SENTINEL, &[("CODIS_ADMIN_AUTH", "§¤")]).await;
}

/// Returns the settings with `password` in each secret key, and the most detailed log.
async fn marked(spec: Spec, program: &str, password: &str) -> Spec {
    let keys = secret_keys(program).await;
    let spec = keys.iter().fold(spec, |spec, key| spec.set(key, password));
    spec.arg("--log-level=DEBUG")
}

/// Starts a sentinel and a server that require `password`, and a server that rejects it.
async fn servers(bed: &Bed, password: &str) -> [(Process, String); 3] {
    let up = async |spec: Spec| (spec.up().await, spec.probe().addr().to_owned());
    let server = |password| bed.redis_spec(free_port()).set("requirepass", password);
    let sentinel = bed.sentinel_spec(&neighbour("codis-sentinel"), free_port());
    let lines = format!("requirepass {password}\nsentinel sentinel-pass {password}");
    let sentinel = sentinel.set("loglevel", "debug").lines(&lines);
    [
        up(sentinel).await,
        up(server(password)).await,
        up(server("other")).await,
    ]
}

#[codis_bed::test]
async fn logs_and_pages_of_a_product_have_no_secret() {
    let (place, bed) = (Place::new(), Bed::new());
    let password = format!("u:{MARK}");
    let [sentinel, server, stranger] = servers(&bed, &password).await;
    let [at_board, at_proxy, at_fe] = [(); 3].map(|()| free_port());
    let spec = bed.dashboard_spec("127.0.0.1", at_board);
    let spec = marked(spec, "codis-dashboard", &password).await;
    let spec = spec.set("sentinel_server_user", "default");
    let dashboard = spec.set_number("sentinel_quorum", 1).up().await;
    let url = format!("http://{password}@{}/in?token={MARK}", local(place.closed));
    let spec = marked(
        bed.proxy_spec(at_proxy, free_port()),
        "codis-proxy",
        &password,
    )
    .await;
    let spec = spec.set("metrics_report_server", &url);
    let proxy = spec.set("metrics_report_influxdb_server", &url).launch();
    let spec = bed.front_end_spec(at_fe).arg("--log-level=DEBUG");
    let spec = spec.arg(format!("--filesystem={}", bed.path("store").display()));
    let fe = spec.env("CODIS_ADMIN_AUTH", &password).up().await;
    until("both reports have failed", async || {
        proxy.log().matches("metrics report failed").count() >= 2
    })
    .await;

    let admin = ADMIN.replace("ADDR", &local(at_board).to_string());
    let variables = [("CODIS_ADMIN_AUTH", "u:§"), ("CODIS_PRODUCT_AUTH", "u:§")];
    for (action, is_valid) in [
        ("--create-group --gid=1".to_owned(), true),
        (format!("--group-add --gid=1 --addr={}", server.1), true),
        (format!("--group-add --gid=1 --addr={}", stranger.1), false),
        (format!("--create-proxy --addr={}", local(at_proxy)), true),
        (format!("--sentinel-add --addr={}", sentinel.1), true),
        ("--sentinel-resync".to_owned(), true),
        (format!("--verify --from=redis://u:§@{}", stranger.1), false),
    ] {
        let (is_success, output) = place.run(&format!("{admin} {action}"), &variables).await;
        assert_eq!(is_success, is_valid, "{action}: {output}");
    }
    let wrong = [("CODIS_ADMIN_AUTH", "wrong§")];
    place.refused(&admin, &wrong, "401").await;

    let login = STANDARD.encode(format!("codis:{password}"));
    let login = format!("Authorization: Basic {login}\r\n");
    let audit = format!("/api/topom/audit/{}", xauth::dashboard(PRODUCT));
    let monitored = format!("/api/topom/sentinels/info/{}/monitored", sentinel.1);
    for (port, paths) in [
        (
            at_board,
            &["/topom", "/topom/status", "/metrics", &audit, &monitored][..],
        ),
        (at_proxy, &["/proxy", "/proxy/stats", "/metrics"][..]),
        (at_fe, &["/list", "/status", "/metrics"][..]),
    ] {
        for path in paths {
            let addr = local(port).to_string();
            let page = call_with(&addr, "GET", path, &login, "").await.unwrap();
            assert_eq!(page.status, 200, "{path}: {}", page.body);
            assert!(!reveals(&page.body, MARK), "{path}: {}", page.body);
        }
    }
    for mut process in [fe, proxy, dashboard, sentinel.0] {
        process.terminate();
        assert!(!reveals(&process.log(), MARK), "{}", process.log());
    }
}

#[codis_bed::test]
async fn the_password_in_a_command_that_a_server_lacks_is_not_repeated() {
    let bed = Bed::new();
    let spec = bed
        .redis_spec(free_port())
        .set("rename-command", "CONFIG \"\"");
    let _server = spec.up().await;
    let mut peer = Peer::connect(spec.probe().addr(), "", WAIT_MAX)
        .await
        .unwrap();
    let mut command = redis::cmd("CONFIG");
    command.arg("SET").arg("masterauth").arg(MARK);
    let alone = peer.call::<String>(&command).await.unwrap_err();
    let login = Login::with_password(MARK);
    let in_transaction = peer.follow(None, login.masterauth()).await.unwrap_err();
    assert!(alone.to_string().contains("unknown command"), "{alone}");
    let errors = format!("{alone:?} {in_transaction:?}");
    assert!(!reveals(&errors, MARK), "{errors}");
}
