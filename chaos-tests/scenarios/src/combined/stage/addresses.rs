//! Addresses that change hands.

use codis_cluster::layout::{Host, Member};

use super::Stage;
use crate::combined::fault::Fault;

impl Stage<'_> {
    fn servers_on(&self, host: Host) -> Vec<Member> {
        let servers = self.cluster.layout().redis();
        servers.filter(|it| it.host == host).cloned().collect()
    }

    /// Returns the servers whose addresses a fault takes.
    fn displaced(&self, fault: &Fault) -> Vec<Member> {
        match fault {
            Fault::Stranger(member) => vec![member.clone()],
            Fault::Swap(host) => self.servers_on(*host),
            _ => Vec::new(),
        }
    }

    pub(super) fn take_addresses(&mut self, fault: &Fault) -> anyhow::Result<()> {
        let members = self.displaced(fault);
        for member in &members {
            self.cluster.process(&member.addr)?.kill();
            self.cluster.set_disabled(member, true);
        }
        for member in &members {
            let heir = members.iter().find(|it| *it != member);
            let process = self.cluster.occupy(member, heir)?;
            self.occupants.insert(member.addr.clone(), process);
        }
        Ok(())
    }

    pub(super) fn return_addresses(&mut self, fault: &Fault) {
        for member in self.displaced(fault) {
            let occupant = self.occupants.remove(&member.addr);
            if let Some(stranger) = occupant.filter(|_| matches!(fault, Fault::Stranger(_))) {
                self.check_untouched(&member, &stranger);
            }
            self.cluster.set_disabled(&member, false);
        }
    }

    /// Checks that a stranger has run, and was neither written to nor made a replica or a master.
    fn check_untouched(&mut self, member: &Member, stranger: &codis_cluster::process::Process) {
        let log = stranger.log();
        let appended = stranger
            .log_path()
            .with_file_name("appendonlydir/appendonly.aof.1.incr.aof");
        let is_written = std::fs::metadata(appended).is_ok_and(|it| it.len() > 0);
        if is_written || log.contains("REPLICAOF") || log.contains("asks for synchronization") {
            let text = format!(
                "P3: the stranger at {} was treated as a server",
                member.addr
            );
            self.facts.broken.push(text);
        } else if !log.contains("Ready to accept connections") {
            self.facts
                .note(format!("the stranger at {} did not open", member.addr));
        }
    }
}
