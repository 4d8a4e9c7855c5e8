//! The facts about etcd on which "Replace the CA" in docs/containers.md rests.

use std::process::Command;

use codis_bed::certs::Authority;
use codis_bed::need;
use codis_bed::process::{Process, free_port};
use codis_bed::product::{call, until};
use tempfile::TempDir;

/// Three members with the TLS options of the chart, and one set of files, as in its secret.
struct Members {
    dir: TempDir,
    /// The ports for clients, peers and probes.
    ports: [[u16; 3]; 3],
    processes: [Option<Process>; 3],
}

impl Members {
    fn write_secret(&self, signer: &Authority, trusted: &[&Authority]) {
        let issued = signer.issue("etcd", &["127.0.0.1"]);
        let read = |it: &&Authority| std::fs::read_to_string(it.ca_file()).unwrap();
        let bundle = String::from_iter(trusted.iter().map(read));
        std::fs::write(self.dir.path().join("ca.crt"), bundle).unwrap();
        std::fs::copy(issued.cert, self.dir.path().join("tls.crt")).unwrap();
        std::fs::copy(issued.key, self.dir.path().join("tls.key")).unwrap();
    }

    /// Stops these members, and then starts them.
    fn restart(&mut self, members: &[usize]) {
        for &member in members {
            self.processes[member] = None;
        }
        let url = |port: u16| format!("https://127.0.0.1:{port}");
        let peers = [0, 1, 2].map(|it| format!("m{it}={}", url(self.ports[it][1])));
        for &member in members {
            let [client, peer, probes] = self.ports[member];
            let line = format!(
                "--name=m{member} --listen-client-urls={0} --advertise-client-urls={0} \
                 --listen-peer-urls={1} --initial-advertise-peer-urls={1} --initial-cluster={2} \
                 --listen-metrics-urls=http://127.0.0.1:{probes} --pre-vote --logger=zap \
                 --cert-file=tls.crt --key-file=tls.key --trusted-ca-file=ca.crt \
                 --peer-cert-file=tls.crt --peer-key-file=tls.key --peer-trusted-ca-file=ca.crt \
                 --client-cert-auth --peer-client-cert-auth",
                url(client),
                url(peer),
                peers.join(",")
            );
            let mut command = Command::new(need::program("etcd"));
            command.args(line.split(' ')).current_dir(self.dir.path());
            let log = self.dir.path().join(format!("m{member}.log"));
            let _ = std::fs::remove_file(&log);
            self.processes[member] = Some(Process::start(command, &log));
        }
    }

    /// The readiness probe of the chart.
    async fn is_ready(&self, member: usize) -> bool {
        let addr = format!("127.0.0.1:{}", self.ports[member][2]);
        let answer = call(&addr, "GET", "/health", "").await;
        answer.is_ok_and(|it| it.status == 200)
    }

    async fn until_ready(&self) {
        for member in 0..3 {
            until("a member is ready", async || self.is_ready(member).await).await;
        }
    }

    /// Replaces one member after the other, as the job does.
    async fn roll(&mut self) {
        for member in 0..3 {
            self.restart(&[member]);
            self.until_ready().await;
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn members_restart_together_unless_they_trust_the_new_ca_first() {
    let [first, second, third] = [(); 3].map(|()| Authority::new());
    let mut members = Members {
        dir: tempfile::tempdir().unwrap(),
        ports: [(); 3].map(|()| [(); 3].map(|()| free_port())),
        processes: [None, None, None],
    };
    members.write_secret(&first, &[&first]);
    members.restart(&[0, 1, 2]);
    members.until_ready().await;

    // The others reject a restarted member, even if it trusts both CAs.
    members.write_secret(&second, &[&first, &second]);
    members.restart(&[0]);
    until("its peers have rejected it repeatedly", async || {
        let log = members.processes[0].as_ref().unwrap().log();
        log.matches("bad certificate").count() >= 50
    })
    .await;
    assert!(!members.is_ready(0).await);
    members.restart(&[0, 1, 2]);
    members.until_ready().await;

    members.write_secret(&second, &[&second, &third]);
    members.roll().await;
    members.write_secret(&third, &[&third]);
    members.roll().await;
}
