//! Files and flags as people have them: of other versions, other systems and other hands.

use std::path::Path;
use std::process::{Command, Output};

use codis_bed::product::{Answer, Bed, Process, call, free_port, neighbour, until};

const DASHBOARD: &str = "codis-dashboard";
const FE: &str = "codis-fe";

/// A daemon that answers on `port` of this host.
async fn serving(bed: &Bed, program: &str, port: u16, flags: &[String]) -> Process {
    let mut command = Command::new(neighbour(program));
    command.args(flags);
    let process = Process::start(command, &bed.path(&format!("{port}.out")));
    let addr = format!("127.0.0.1:{port}");
    until("it answers", async || get(&addr, "/live").await.is_some()).await;
    process
}

async fn get(addr: &str, path: &str) -> Option<Answer> {
    call(addr, "GET", path, "").await.ok()
}

/// The overview of a dashboard, once it leads.
async fn overview(addr: &str, path: &str) -> serde_json::Value {
    let leads = async || {
        get(addr, path)
            .await
            .is_some_and(|answer| answer.status == 200)
    };
    until("the dashboard leads", leads).await;
    serde_json::from_str(&get(addr, path).await.unwrap().body).unwrap()
}

fn write(path: &Path, bytes: impl AsRef<[u8]>) -> String {
    std::fs::write(path, bytes).unwrap();
    path.display().to_string()
}

fn run(program: &str, flags: &[String]) -> Output {
    Command::new(neighbour(program))
        .args(flags)
        .output()
        .unwrap()
}

/// Settings that the original takes: a comment in GBK, a port alone, a key of an older version and
/// one with a typo, names in another case, and numbers in every form.
fn settings(bed: &Bed, port: u16) -> String {
    let store = bed.path("store");
    let mut text = b"# \xbc\xaf\xc8\xba\r\n".to_vec();
    text.extend_from_slice(
        format!(
            "coordinator_name = \"filesystem\"\r\ncoordinator_addr = \"{}\"\r\n\
             admin_addr = \":{port}\"\r\nProduct_Name = \"demo\"\r\n\
             migration_timeout = 30.5\r\nsentinel_quorum = 02\r\nsentinel_down_after = 5000\r\n\
             zk = \"127.0.0.1:2181\"\r\nleader_leese = \"20s\"\r\n",
            store.display()
        )
        .as_bytes(),
    );
    write(&bed.path("dashboard.toml"), text)
}

/// The flags of a dashboard with these settings. A host that has no network cannot say by itself
/// where others reach all of its addresses.
fn dashboard(bed: &Bed, port: u16) -> Vec<String> {
    let host = format!("--host-admin=127.0.0.1:{port}");
    vec!["-c".to_owned(), settings(bed, port), host]
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dashboard_takes_the_settings_that_the_original_takes_and_names_what_it_reads_over() {
    let bed = Bed::new();
    let port = free_port();
    let log = format!("--log={}", bed.path("log").display());
    let flags = [dashboard(&bed, port), vec![log, "--ncpu=0".to_owned()]].concat();
    let process = serving(&bed, DASHBOARD, port, &flags).await;
    let overview = overview(&format!("127.0.0.1:{port}"), "/topom").await;
    let config = &overview["config"];
    assert_eq!(config["product_name"], "demo");
    assert_eq!(config["migration_timeout"], "30500ms");
    assert_eq!(config["sentinel_quorum"], 2);
    assert_eq!(config["sentinel_down_after"], "5000s");
    let said = [
        "dashboard.toml: key \"sentinel_down_after\" at line 8: 5000s is longer than an hour",
        "dashboard.toml: key \"zk\" at line 9: unknown key",
        "key \"leader_leese\" at line 10: unknown key, did you mean \"leader_lease\"?",
    ];
    let logged = || {
        let files = std::fs::read_dir(bed.path("")).unwrap();
        let paths = files.map(|entry| entry.unwrap().path());
        let logs = paths.filter(|path| path.display().to_string().contains("/log."));
        logs.map(|path| std::fs::read_to_string(path).unwrap())
            .collect::<String>()
    };
    for line in said {
        let terminal = process.log();
        assert!(terminal.contains(line), "{line} in {terminal}");
        until("it is in the log too", async || logged().contains(line)).await;
    }
}

#[codis_bed::test]
fn a_check_of_the_settings_is_strict_and_starts_nothing() {
    let bed = Bed::new();
    let config = settings(&bed, free_port());
    let flags = ["--check-config".to_owned(), "-c".to_owned(), config];
    let checked = run(DASHBOARD, &flags);
    let told = String::from_utf8_lossy(&checked.stderr).into_owned();
    assert_eq!(checked.status.code(), Some(1), "{told}");
    assert!(told.contains("3 problems"), "{told}");
    assert!(!bed.path("store").exists());
    let good = write(&bed.path("good.toml"), "product_name = \"demo\"");
    let checked = run(
        DASHBOARD,
        &["--check-config".to_owned(), "-c".to_owned(), good],
    );
    assert_eq!(checked.status.code(), Some(0));
    assert_eq!(checked.stdout, b"the settings are valid\n");
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_start_that_fails_leaves_no_pid_file_and_takes_none() {
    let bed = Bed::new();
    let list = write(&bed.path("list.json"), "[]");
    for (program, port) in [(DASHBOARD, free_port()), (FE, free_port())] {
        let flags = |pidfile: &str| {
            let own = match program {
                FE => vec![format!("--listen=127.0.0.1:{port}"), format!("-d={list}")],
                _ => dashboard(&bed, port),
            };
            let pidfile = format!("--pidfile={}", bed.path(pidfile).display());
            [own, vec![pidfile]].concat()
        };
        let held = format!("{port}.pid");
        let process = serving(&bed, program, port, &flags(&held)).await;
        let pid = process.pid().to_string();
        until("the pid file is there", async || {
            std::fs::read_to_string(bed.path(&held)).is_ok_and(|text| text == pid)
        })
        .await;
        for file in [held.as_str(), "other.pid"] {
            let second = run(program, &flags(file));
            let told = String::from_utf8_lossy(&second.stderr).into_owned();
            assert_eq!(second.status.code(), Some(1), "{told}");
            assert!(told.contains("listen on"), "{told}");
        }
        assert_eq!(std::fs::read_to_string(bed.path(&held)).unwrap(), pid);
        assert!(!bed.path("other.pid").exists(), "{program}");
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_list_of_products_is_read_as_editors_save_it() {
    let bed = Bed::new();
    let (port, peer) = (free_port(), free_port());
    let _dashboard = serving(&bed, DASHBOARD, peer, &dashboard(&bed, peer)).await;
    let text = format!(
        "[\r\n  {{\"name\": \"demo\", \"dashboard\": \":{peer}\"}},\r\n  \
         {{\"dashboard\": \"127.0.0.1:1\"}},\r\n]\r\n"
    );
    let marked = [0xfeff]
        .into_iter()
        .chain(text.encode_utf16())
        .flat_map(u16::to_le_bytes);
    let file = bed.path("codis.json");
    let flags = [
        format!("--listen=:{port}"),
        format!("-d={}", file.display()),
    ];
    let fe = serving(&bed, FE, port, &flags).await;
    let missing = || fe.log().matches("codis.json: no such file").count();
    until("the missing list is logged", async || missing() > 0).await;
    assert_eq!(missing(), 1);
    write(&file, [vec![0xff, 0xfe], marked.collect()].concat());
    let addr = format!("127.0.0.1:{port}");
    until("the list has the good entry", async || {
        get(&addr, "/list").await.unwrap().body == "[\n    \"demo\"\n]"
    })
    .await;
    until("the log names the other entry", async || {
        fe.log()
            .contains("entry 2 does not have the form {name, dashboard}")
    })
    .await;
    // This host is known as itself on a socket for all addresses too.
    let level = call(&addr, "PUT", "/loglevel/INFO", "").await.unwrap();
    assert_eq!(level.status, 200, "{}", level.body);
    let overview = overview(&addr, "/topom?forward=demo").await;
    assert_eq!(overview["config"]["product_name"], "demo");
}

#[codis_bed::test]
fn a_dashboard_without_a_file_creates_no_cluster() {
    let flag = format!("--product_name=new-{}", std::process::id());
    let output = run("codis-dashboard", &[flag]);
    let told = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{told}");
    assert!(told.contains("--filesystem=DIR"), "{told}");
}
