//! A sentinel's view of a master, in the same form for both kinds of sentinel. The liveness check
//! uses it.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;
use codis_sentinel_proto::Machine;

/// What one sentinel knows about one master.
#[derive(Clone, Debug)]
pub(crate) struct View {
    /// The config epoch.
    pub epoch: Epoch,
    /// The address that it reports to clients.
    pub master: Addr,
    /// The master is S_DOWN or O_DOWN here.
    pub down: bool,
    /// The state of a failover.
    pub failover: Option<&'static str>,
    /// The known replicas, and which of them are S_DOWN.
    pub replicas: Vec<(Addr, bool)>,
    /// The known other sentinels, and which of them are S_DOWN.
    pub peers: Vec<(Addr, bool)>,
}

impl View {
    /// Returns the view of the machine under test.
    pub(crate) fn of(machine: &Machine, now: Time, name: &str) -> Option<Self> {
        let (epoch, addr) = machine.current(name)?;
        let master = machine.master(now, name)?;
        let replicas = machine.replicas(now, name)?;
        let peers = machine.sentinels(now, name)?;
        let seen =
            |it: &codis_sentinel_proto::view::InstanceView| (it.addr.clone(), it.s_down.is_some());
        Some(Self {
            epoch,
            master: addr.clone(),
            down: master.instance.s_down.is_some() || master.instance.o_down.is_some(),
            failover: master.failover_state,
            replicas: replicas.iter().map(|it| seen(&it.instance)).collect(),
            peers: peers.iter().map(|it| seen(&it.instance)).collect(),
        })
    }
}
