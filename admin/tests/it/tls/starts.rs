//! codis-server-start protects the data of replicas that use TLS.

use codis_bed::process::free_port;

use super::{Daemon, HOST, Secure};

#[codis_bed::test(flavor = "multi_thread")]
async fn an_empty_master_waits_for_a_replica_with_data_whatever_fails() {
    let (secure, port) = (Secure::new(), free_port());
    let (sentinels, replica) = ([secure.sentinel().await], secure.server().await);
    secure.cli(&replica.addr, "SET k v");
    secure.cli(&replica.addr, &format!("REPLICAOF {HOST} {port}"));
    let plain = secure.start_spec(port, &sentinels);
    let with_variables = |spec| {
        let variables = secure.variables("on").into_iter();
        variables.fold(spec, |spec: codis_bed::process::Spec, (name, it)| {
            spec.env(name, it)
        })
    };
    let old = secure.ca.issue_until("old", &[HOST], -1);
    let expired = secure.only_tls(plain.clone(), &old);
    let valid = secure.only_tls(plain.clone(), &secure.host);
    for (spec, reason) in [
        (expired.clone(), "rejected our certificate as expired"),
        (with_variables(expired), "may be a replica"),
        (valid.clone(), "has 1 keys and is not promoted"),
        (plain, "TLS on this port"),
    ] {
        let master = Daemon::launch(spec);
        master.logs(reason).await;
        assert!(!master.process.log().contains("starts as"), "{reason}");
    }
    assert_eq!(secure.cli(&replica.addr, "GET k"), "v");
    drop(replica);
    let master = Daemon::launch(valid);
    secure.shows(&master.addr, "ROLE", "master").await;
}
