//! Secrets in files and on command lines that are refused.

use codis_bed::certs::Authority;

use super::{
    DASHBOARD, FE, HA, PROXY, Place, SENTINEL, SENTINEL_PORTS, SERVER, WATCHDOG, reveals,
    secret_keys,
};

#[codis_bed::test]
async fn errors_of_settings_files_have_no_secret() {
    let place = Place::new();
    for (program, line) in [("codis-proxy", PROXY), ("codis-dashboard", DASHBOARD)] {
        for key in secret_keys(program).await {
            for text in [
                "KEY = §",
                "KEY = \"§",
                "KEY = \"a\\§\"",
                "KEY = 'a'§'",
                "KEY = '§¤'",
                "KEY = ['§']",
                "KEY = {a = '§'}",
                "KEY: '§'",
                "KEY =\n'§'",
                "KEYs = '§'",
                "KEY = '§'\nKEY = '§'",
            ] {
                place.write("settings.toml", &text.replace("KEY", &key));
                place.refused(line, &[], "line ").await;
            }
        }
    }
}

#[codis_bed::test]
async fn errors_about_addresses_have_no_login() {
    let place = Place::new();
    for url in [
        "u:§@127.0.0.1:CLOSED",
        "http://u:§@127.0.0.1:CLOSED",
        "https://u:a/§@127.0.0.1:CLOSED",
        "http://u:§,b@127.0.0.1:CLOSED",
        "127.0.0.1:CLOSED?password=§",
    ] {
        let cause = "contains a user or password";
        for (line, text) in [
            (DASHBOARD, "coordinator_name = 'etcd'\ncoordinator_addr"),
            (PROXY, "jodis_name = 'zookeeper'\njodis_addr"),
            (PROXY, "metrics_report_statsd_server"),
        ] {
            place.write("settings.toml", &format!("{text} = '{url}'"));
            place.refused(line, &[], cause).await;
        }
        for key in ["metrics_report_server", "metrics_report_influxdb_server"] {
            place.write("settings.toml", &format!("{key} = 'ftp{url} x'"));
            place.refused(PROXY, &[], key).await;
        }
        let ports = "proxy_addr = '127.0.0.1:BUSY'\nadmin_addr = '127.0.0.1:BUSY'";
        place.write("settings.toml", ports);
        for start in [
            "codis-proxy --config=settings.toml --dashboard",
            "codis-proxy --config=settings.toml --etcd",
            "codis-dashboard --check-config --zookeeper",
            "codis-fe --listen=127.0.0.1:BUSY --etcd",
            "codis-ha --dashboard",
            "codis-admin status --dashboard",
            "codis-admin --proxy",
            "codis-admin --dashboard-list --zookeeper",
        ] {
            place.refused(&format!("{start}={url}"), &[], cause).await;
        }
        place
            .refused(SERVER, &[("CODIS_SENTINELS", url)], cause)
            .await;
        place.write("watchdog.conf", &format!("zkServersList = {url}"));
        place.refused(WATCHDOG, &[], cause).await;
    }
}

#[codis_bed::test]
async fn usage_errors_have_no_password() {
    let place = Place::new();
    for flag in [
        "codis-proxy --check-config --session_auth",
        "codis-dashboard --check-config --product_auth",
        &format!("{FE} --admin-auth"),
        "codis-admin --admin-auth",
        "codis-admin --proxy=127.0.0.1:CLOSED --auth",
        "codis-admin status --admin-auth",
        &format!("{SENTINEL} --requirepass"),
        &format!("{SERVER} --requirepass"),
    ] {
        for rest in [" a §", "=a §", "x=§", " --§ a", " §¤ a"] {
            let (is_success, output) = place.run(&format!("{flag}{rest}"), &[]).await;
            assert!(!is_success, "{flag}{rest}: {output}");
        }
    }
    for line in ["codis-fe --make-hash §", "codis-fe --make-hash=§"] {
        let (_, output) = place.run(line, &[]).await;
        assert!(output.contains("from standard input"), "{output}");
    }
}

#[codis_bed::test]
async fn errors_of_sentinel_and_server_files_have_no_secret() {
    let place = Place::new();
    let inline_key = "tls-port CLOSED\ntls-cert-file \"-----BEGIN PRIVATE KEY-----\\n§\"\n\
                      tls-key-file a";
    let of_both = [
        "requirepass a §",
        "requirepass \"§",
        "requirepass=§",
        "requirepass: §",
        "requirepass§",
        "masterauth § a",
        "primaryauth § a",
        "tls-key-file-pass a §",
        "tls-client-key-file-pass a §",
    ];
    let of_sentinel = [
        "requirpass §",
        "requirepass §¤",
        "requirepass\n§",
        "\"requirepass\" a §",
        "timeout 1 requirepass §",
        "rename-command CONFIG §",
        "auth-pass m §",
        "sentinel auth-pass §",
        "sentinel auth-pass § m",
        "sentinel auth-pass m a §",
        "sentinel auth-pass m '§",
        "sentinel auth-psas other §",
        "sentinel password m §",
        "sentinel sentinel-pass a §",
        "sentinel sentinel-psas §",
        "sentinel monitor n redis://:§@127.0.0.1 1 1",
        "user a on §",
        "user a on >a §",
        "user a on \">a § b\" +x",
        "user a>§ +x",
        "user a on #§",
        "users a on >§",
        "tls-key-file -----BEGIN PRIVATE KEY----- §",
        inline_key,
    ];
    for text in of_both.iter().chain(&of_sentinel) {
        let monitor = "sentinel monitor m 127.0.0.1 CLOSED 1";
        place.write(
            "sentinel.conf",
            &format!("{SENTINEL_PORTS}\n{monitor}\n{text}\n"),
        );
        let cause = if *text == inline_key {
            "expected the path"
        } else {
            "at line"
        };
        place.refused(SENTINEL, &[], cause).await;
    }
    for text in of_both {
        place.write("server.conf", text);
        place.refused(SERVER, &[], "line 1").await;
    }
}

#[codis_bed::test]
async fn errors_of_user_files_have_no_secret() {
    let place = Place::new();
    place.write("settings.toml", "proxy_acl_file = 'users'");
    place.write(
        "sentinel.conf",
        &format!("{SENTINEL_PORTS}\naclfile users\n"),
    );
    for text in [
        "§",
        "a:§:operator",
        "a:-:§",
        "user a on §",
        "user a on >a §",
        "user a on >§¤",
        "user a on #§",
        "user a on +x>§",
        "user a on (>§",
        "usr a on >§",
    ] {
        place.write("users", text);
        for line in [PROXY, SENTINEL, &format!("{FE} --users=users")] {
            place.refused(line, &[], "users").await;
        }
    }
}

#[codis_bed::test]
async fn errors_of_key_files_have_no_key() {
    let (place, authority) = (Place::new(), Authority::new());
    let issued = authority.issue("own", &[]);
    let key = std::fs::read_to_string(&issued.key).unwrap();
    let body = key.lines().nth(2).unwrap();
    place.write_bytes("cert", &std::fs::read(&issued.cert).unwrap());
    let settings = "tls_http = 'on'\ntls_cert_file = 'cert'\ntls_key_file_pass = '§'";
    place.write(
        "settings.toml",
        &format!("{settings}\ntls_key_file = 'key'"),
    );
    let directives = "tls-port CLOSED\ntls-auth-clients no\ntls-cert-file cert\ntls-key-file key";
    place.write(
        "sentinel.conf",
        &format!("{SENTINEL_PORTS}\n{directives}\n"),
    );
    let flags = "--tls-http=on --tls-cert-file=key --tls-key-file=key";
    let lines = [PROXY, DASHBOARD, SENTINEL].map(str::to_owned);
    let with_flags = [FE, HA, "codis-admin --proxy=127.0.0.1:CLOSED"];
    let lines = [lines, with_flags.map(|line| format!("{line} {flags}"))].concat();
    let encrypted = key.replace("PRIVATE", "ENCRYPTED PRIVATE");
    for text in [
        key.replace('\n', "\\n"),
        key.replace('\n', " "),
        key.replacen('\n', "", 1),
        key.replace(body, &format!("{body}*¤")),
        key.replace(body, &format!("{body}\n{body}"))
            .replacen("MI", "AA", 1),
        key.replace("END", "end"),
        format!("{key:?}"),
        encrypted.replace('\n', "\\n"),
        encrypted,
    ] {
        place.write("key", &text);
        for line in &lines {
            let (is_success, output) = place.run(line, &[]).await;
            assert!(!is_success && output.contains("cannot use key"), "{output}");
            assert!(!reveals(&output, body), "{output}");
        }
    }
    let inline = "-----BEGIN PRIVATE KEY-----\n§";
    for name in ["tls_key_file", "tls_client_key_file", "proxy_tls_key_file"] {
        place.write("settings.toml", &format!("{name} = '''{inline}'''"));
        place.refused(PROXY, &[], "expected the path").await;
    }
    let line = format!("{FE} --tls-http=on --tls-cert-file=cert");
    let variables = [("CODIS_TLS_KEY_FILE", inline)];
    place.refused(&line, &variables, "expected the path").await;
}
