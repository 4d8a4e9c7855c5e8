//! The commands with which a dashboard reads and changes the monitors of a sentinel.

use codis_core::addr::Addr;
use codis_core::api::SentinelMonitored;
use codis_core::epoch::Epoch;
use codis_core::sites::{AGES_FIELD, REMOVED_OPTION, SITES_OPTION, format_ages};
use codis_core::stamp::ProductId;
use codis_core::table::Floor;
use codis_core::time::Time;
use codis_sentinel_proto::Machine;
use codis_sentinel_proto::settings::MasterSettings;
use codis_sentinel_proto::view::{InstanceView, ReplicaView, WitnessView};
use codis_topom::sentinels::watchlist::{Fields, Order};

use super::letters::Letter;
use super::{World, log};
use crate::net::Host;
use crate::wire::{Answer, SentinelCommand};

impl World {
    /// Executes a dashboard's command. A change is answered only once it is on disk.
    pub(super) fn answer_command(
        &mut self,
        who: usize,
        peer: (Host, u64),
        call: u64,
        command: SentinelCommand,
    ) {
        let is_change = !matches!(
            command,
            SentinelCommand::Masters | SentinelCommand::Promise(_)
        );
        let answer = self.serve_command(who, command).unwrap_or(Answer::Refused);
        let letter = Letter::Answer(call, answer);
        if !is_change {
            return self.post(who, peer, letter);
        }
        self.sentinels[who].unsent.push((peer, letter));
        self.after_step(who);
        self.send_durable_answers(who);
    }

    /// Sends the answers that waited for the disk, if it has confirmed all writes.
    pub(super) fn send_durable_answers(&mut self, who: usize) {
        let process = &mut self.sentinels[who];
        if !process.stalled && process.disk.confirmed_id >= process.last_persist {
            for (peer, letter) in std::mem::take(&mut process.unsent) {
                self.post(who, peer, letter);
            }
        }
    }

    /// Executes a command at a sentinel, and returns its monitors.
    pub(super) fn serve_command(&mut self, who: usize, command: SentinelCommand) -> Option<Answer> {
        if command != SentinelCommand::Masters {
            log!(self, "s{} <- {command:?}", who + 1);
        }
        let now = self.sentinels[who].clock.local(self.now);
        match command {
            SentinelCommand::Masters => {}
            SentinelCommand::Promise(name) => return self.promise_to_board(who, &name),
            SentinelCommand::Order(order) => self.obey_order(who, now, order)?,
            SentinelCommand::Reset(name) => self.machine_mut(who)?.reset(now, &[name]),
            SentinelCommand::RemoveAll => {
                let machine = self.machine_mut(who)?;
                for name in machine.master_names() {
                    machine.remove(now, &name).expect("it is monitored");
                }
            }
        }
        let life = self.sentinels[who].life;
        let machine = self.machine_mut(who)?;
        let names = machine.master_names().into_iter();
        let monitors = names.filter_map(|name| Some((name.clone(), show(machine, now, &name)?)));
        Some(Answer::Monitors(life, monitors.collect()))
    }

    /// Returns `None` if the sentinel refuses the order.
    fn obey_order(&mut self, who: usize, now: Time, order: Order) -> Option<()> {
        let planned = super::start::settings(&self.plan, self.sabotage);
        let machine = self.machine_mut(who)?;
        match order {
            Order::Monitor {
                name,
                ip,
                port,
                quorum,
            } => {
                let addr = Addr::new(ip, port);
                machine.monitor(now, &name, addr.clone(), quorum).ok()?;
                self.safety.on_monitor(who, self.group_named(&name)?, &addr);
            }
            Order::Remove { name } => machine.remove(now, &name).ok()?,
            Order::Set { name, options } if options[0].0 == "recorded-master" => {
                let (epoch, addr) = options[0].1.split_once('@')?;
                let (epoch, addr) = (Epoch(epoch.parse().ok()?), addr.parse().ok()?);
                machine.record_master(now, &name, epoch, &addr);
            }
            Order::Set { name, options } => {
                let (held, quorum) = machine.settings_of(&name)?;
                let (mut settings, mut changes) = (held.clone(), Vec::new());
                for (option, value) in options {
                    set(&mut settings, &planned, option, &value);
                    changes.push(format!("{option} {value}"));
                }
                let count = settings.product_sentinels;
                machine.set(now, &name, settings, quorum, &changes).ok()?;
                self.safety.on_count(who, self.group_named(&name)?, count);
            }
            Order::Floor { name, epoch } => machine.raise_epoch_floor(now, &name, epoch),
            Order::Password { .. } | Order::Script { .. } | Order::Epoch { .. } => {}
        }
        Some(())
    }
}

/// Applies one option. The lease stands for all options that only codis-sentinel has and that the
/// plan decides, since one command sets them together.
fn set(settings: &mut MasterSettings, planned: &MasterSettings, option: &str, value: &str) {
    match option {
        "parallel-syncs" => settings.parallel_syncs = planned.parallel_syncs,
        "down-after-milliseconds" => settings.down_after = planned.down_after,
        "failover-timeout" => settings.failover_timeout = planned.failover_timeout,
        "lease-milliseconds" => {
            *settings = MasterSettings {
                lease_floor: settings.lease_floor,
                product_sentinels: settings.product_sentinels,
                product_servers: settings.product_servers.clone(),
                product_sites: settings.product_sites.clone(),
                removed_sentinels: settings.removed_sentinels.clone(),
                product_ids: settings.product_ids.clone(),
                product_id: settings.product_id,
                product_version: settings.product_version,
                ..planned.clone()
            };
        }
        "lease-floor" => {
            let floor = value.parse().ok().and_then(Floor::revision);
            settings.lease_floor.raise(floor.unwrap_or_default());
        }
        "product-sentinels" => settings.product_sentinels = value.parse().expect("a number"),
        "product-servers" => settings.product_servers = value.parse().expect("addresses"),
        SITES_OPTION => settings.product_sites = value.parse().expect("sites"),
        REMOVED_OPTION => settings.removed_sentinels = value.parse().expect("addresses"),
        "product-ids" => settings.product_ids = value.parse().expect("a roster"),
        "product-id" => settings.product_id = value.parse().ok(),
        "product-version" => {
            let version = value.parse().expect("a number");
            settings.product_version = settings.product_version.max(version);
        }
        _ => unreachable!("no monitor shows {option}"),
    }
}

/// Returns the fields of `SENTINEL MASTER` and `SENTINEL REPLICAS` that a dashboard compares.
fn show(machine: &Machine, now: Time, name: &str) -> Option<SentinelMonitored> {
    let (view, (settings, _)) = (machine.master(now, name)?, machine.settings_of(name)?);
    let options = [
        ("config-epoch", view.config_epoch.0.to_string()),
        ("num-other-sentinels", view.other_sentinels.to_string()),
        ("quorum", view.quorum.to_string()),
        ("parallel-syncs", view.parallel_syncs.to_string()),
        ("lease-floor", view.lease_floor.to_string()),
        ("product-sentinels", view.product_sentinels.to_string()),
        ("product-servers", view.product_servers),
        ("product-ids", view.product_ids),
        (SITES_OPTION, settings.product_sites.to_string()),
        (REMOVED_OPTION, settings.removed_sentinels.to_string()),
    ];
    let spans = [
        ("down-after-milliseconds", settings.down_after),
        ("failover-timeout", settings.failover_timeout),
        ("lease-milliseconds", settings.lease),
    ];
    let spans = spans.map(|(option, span)| (option, span.as_millis().to_string()));
    let options = options.into_iter().chain(spans);
    let options = options.chain(show_witness(&view.witness));
    let set = machine.in_sync_set(name);
    let options = options.chain(set.map(|it| ("in-sync-set", it.to_string())));
    let ages = machine.replica_ages(now, name);
    let options = options.chain(ages.map(|it| (AGES_FIELD, format_ages(&it))));
    let verdict = machine.restart_verdict(name)?.to_string();
    let options = options.chain([(codis_core::copies::FIELD, verdict)]);
    let mut master = show_instance(&view.instance);
    master.extend(options.map(|(option, value)| (option.to_owned(), value)));
    let replicas = machine.replicas(now, name)?;
    let slaves = replicas.iter().map(show_replica).collect();
    Some(SentinelMonitored { master, slaves })
}

/// Returns the fields that show which records a sentinel has seen.
pub(super) fn show_witness(view: &WitnessView) -> [(&'static str, String); 3] {
    [
        ("product-id", ProductId::format_optional(view.stamp.id)),
        ("product-version", view.stamp.version.to_string()),
        ("leased-version", view.leased_version.to_string()),
    ]
}

fn show_replica(view: &ReplicaView) -> Fields {
    let mut fields = show_instance(&view.instance);
    fields.insert("slave-repl-offset".to_owned(), view.offset.to_string());
    fields
}

fn show_instance(view: &InstanceView) -> Fields {
    let silence = view.last_ok_ping_reply.as_millis();
    let fields = [
        ("ip", view.addr.host().to_owned()),
        ("port", view.addr.port().to_string()),
        ("runid", view.run_id.clone()),
        ("flags", view.flags.join(",")),
        ("last-ok-ping-reply", silence.to_string()),
    ];
    fields.map(|(name, it)| (name.to_owned(), it)).into()
}
