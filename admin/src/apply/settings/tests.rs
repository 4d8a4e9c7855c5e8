use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

use super::*;
use crate::apply::cluster::Cluster;
use crate::apply::file;

fn parse(tables: &str) -> Result<Cluster, String> {
    let text = format!(
        "[cluster]\nname = 'shop'\nmaxmemory = '1gb'\n\
         [[groups]]\nid = 1\nservers = ['10.0.0.1:6379']\n\
         [[hosts]]\naddress = '10.0.0.1'\n{tables}"
    );
    let parsed = file::parse(&text).map_err(|it| it.join("\n"))?;
    Ok(parsed.cluster.unwrap())
}

#[test]
fn a_wrong_setting_is_named_without_its_value() {
    for (tables, cause) in [
        (
            "[proxy]\nproxy_alow_flush = true",
            "mean `proxy_allow_flush`",
        ),
        ("[proxy]\nproxy_allow_flush = 'hunter2'", "wrong type"),
        ("[proxy]\nsession_auth = 'hunter2'", "no secret"),
        ("[proxy]\nsession_auth_previous = 'hunter2'", "no secret"),
        (
            "[proxy]\nmetrics_report_server = 'http://a:hunter2@b'",
            "no secret",
        ),
        ("[proxy]\ntls_verify_name = false", "sets it itself"),
        ("[proxy]\nproxy_acl_file = '/a'", "users.acl"),
        ("[proxy]\nsentinel_down_after = '3s'", "unknown key"),
        ("[dashboard]\nproxy_write_ack = 0", "`write_ack`"),
        ("[dashboard]\ncoordinator_auth = 'a:hunter2'", "no secret"),
        ("[server]\nrequirepass = 'hunter2'", "no secret"),
        ("[server]\nMasterAuth = 'hunter2'", "no secret"),
        ("[server]\nuser = 'a on >hunter2'", "no secret"),
        ("[server]\nslaveof = 'a 1'", "cannot be set"),
        ("[server]\nmaxmemory = '2gb'", "in [cluster]"),
        (
            "[server]\nmaxmemory_policy = 'noeviction'",
            "mean `maxmemory-policy`",
        ),
        ("[server]\nappendfsnyc = 'always'", "mean `appendfsync`"),
        ("[server]\nappendfsync = 'allways'", "expected one of"),
        (
            "[server]\ntimeout = \"0\\nrequirepass hunter2\"",
            "one line",
        ),
        ("[server]\n\"timeout 0\\nport\" = 1", "invalid key"),
        ("[server]\nsave = '\"1'", "unbalanced"),
        ("[server]\nprogram = 'a; b'", "one word"),
        ("[server]\nwrite_ack = 0", "move `write_ack` above"),
        ("[server]\ndatabases = 1", "at least 16"),
        ("[hosts.server]\ndatabases = 32", "must be in [server]"),
        ("[hosts.server]\nhz = 20", "move it to [server]"),
        (
            "[hosts.dashboard]\nha_min_sync = 1",
            "unknown key `dashboard`",
        ),
        ("[sentinel]\ndown-after-milliseconds = 1", "in [dashboard]"),
        ("[page]\nuser_header = 'a'", "mean `user-header`"),
        ("[servers]\nhz = 1", "unknown key `servers`"),
        ("[backup]\ntarget = 'backups'", "absolute path"),
        ("[backup]\ntarget = '/tmp/a'", "outside"),
        ("[backup]\ntarget = '/srv/../etc'", "absolute path"),
        (
            "[backup]\ntarget = 's3://a:hunter2@b/c'",
            "s3://BUCKET/PREFIX",
        ),
        ("[backup]\ntarget = '/srv/a'\nkeep = 'long'", "`keep`"),
    ] {
        let error = parse(tables).unwrap_err();
        assert!(error.contains(cause), "{tables}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
    }
}

#[test]
fn only_a_value_that_removes_a_protection_is_named() {
    let risks = |tables: &str| parse(tables).unwrap().risks().join("\n");
    for (table, key, safe, other) in [
        ("server", "appendonly", "true", "'NO'"),
        ("server", "appendfsync", "'always'", "'everysec'"),
        (
            "server",
            "maxmemory-policy",
            "'noeviction'",
            "'volatile-lru'",
        ),
        ("hosts.server", "slave-priority", "10", "0"),
        ("sentinel", "deny-scripts-reconfig", "'yes'", "false"),
        ("proxy", "ha_read_lease", "true", "false"),
        ("proxy", "proxy_acl_script_users", "''", "'worker'"),
        ("proxy", "session_auth_timeout", "'5s'", "'0s'"),
        ("server", "maxmemory-clients", "0", "'1mb'"),
        (
            "server",
            "client-output-buffer-limit",
            "['normal 0 0 0', 'pubsub 64mb 0 0']",
            "['pubsub 64mb 0 0', 'normal 1mb 0 0']",
        ),
        ("page", "trusted-proxies", "'10.0.0.0/8'", "'::1,0.0.0.0/0'"),
        ("dashboard", "ha_lease", "'1s'", "'off'"),
        ("dashboard", "ha_unclean_after", "'off'", "'5m'"),
    ] {
        assert_eq!(risks(&format!("[{table}]\n{key} = {safe}")), "");
        assert!(risks(&format!("[{table}]\n{key} = {other}")).contains(key));
    }
}

#[test]
fn databases_that_only_the_proxies_have_are_named() {
    let proxies = "[proxy]\nbackend_number_databases = 64\n";
    assert!(parse(proxies).unwrap().risks()[0].contains("`databases = 64`"));
    let both = parse(&format!("{proxies}[server]\ndatabases = 64"));
    assert_eq!(both.unwrap().risks(), [""; 0]);
}

#[test]
fn a_value_is_recognised_in_the_form_that_a_process_reports() {
    let text = |it: &str| Value::Text(it.to_owned());
    for (value, same, other) in [
        (text("1024mb"), "1gb", "1mb"),
        (text("64m"), "64000000", "64"),
        (text("60s"), "1m", "1s"),
        (text("0"), "off", "1s"),
        (text("Ex"), "xE", ""),
        (Value::Number(12), "12", "21"),
        (Value::Flag(true), "yes", "false"),
    ] {
        assert!(
            value.is_shown_as(same) && !value.is_shown_as(other),
            "{value:?}"
        );
    }
}

proptest! {
    #![proptest_config(Config { rng_seed: RngSeed::Fixed(57), ..Config::default() })]

    #[test]
    fn accepted_settings_keep_their_meaning_in_the_text(
        table in "server|sentinel|proxy|page",
        key in "[a-z.-]{1,8}|admin_hosts|ncpu|save",
        value in "\\PC{0,12}|[a-z0-9]{1,4}",
    ) {
        if let Ok(cluster) = parse(&format!("[{table}]\n'{key}' = {}", json!(value))) {
            prop_assert_eq!(parse(&cluster.settings.text("")), Ok(cluster));
        }
    }
}
