//! Translates the flags of Codis 3.2 into a [`Request`].

use anyhow::{Context as _, bail};
use clap::FromArgMatches as _;
use codis_runtime::tls;

use super::{Invocation, Options};
use crate::actions::Target;
use crate::command::{
    Command, Common, DashboardCommand, Format, GroupCommand, ImportCommand, Listing, ProxyAction,
    ProxyCall, ProxyCommand, ProxyName, Request, Restore, SentinelCommand, Slots, SlotsCommand,
    Source, StoreAction,
};

impl Invocation {
    /// Returns the request that the flags describe.
    ///
    /// # Errors
    /// The password of the coordinator cannot be read.
    pub(crate) fn request(&self) -> anyhow::Result<Request> {
        let (options, verb) = (&self.options, self.action.verb);
        let command = match self.action.target {
            Target::Dashboard => Command::Dashboard(dashboard(verb, self.action.form, options)?),
            Target::Proxy => Command::Proxy(ProxyCall {
                addr: options.required("proxy")?,
                auth: options.optional("auth"),
                action: on_proxy(verb, options)?,
            }),
            Target::Store => {
                let store = options.store()?.context("no coordinator given")?;
                Command::Store(store, on_store(verb, options)?)
            }
            Target::File => Command::Convert(options.required("config-convert")?),
        };
        let common = Common {
            has_old_flags: true,
            dashboard: options.dashboards().ok().map(str::to_owned),
            admin_auth: options.optional("admin-auth"),
            output: if options.json() {
                Format::Json
            } else {
                Format::Text
            },
            watch: None,
            verbose: options.has("verbose"),
            tls: tls::Flags::from_arg_matches(&options.matches)?,
        };
        Ok(Request { command, common })
    }
}

impl Options {
    fn optional(&self, option: &str) -> Option<String> {
        self.text(option).map(str::to_owned)
    }

    fn required(&self, option: &str) -> anyhow::Result<String> {
        self.needed(option).map(str::to_owned)
    }

    fn range(&self) -> anyhow::Result<Slots> {
        Ok(Slots::Range(
            self.needed_number("beg")?,
            self.needed_number("end")?,
        ))
    }
}

fn dashboard(verb: &str, form: &str, options: &Options) -> anyhow::Result<DashboardCommand> {
    use DashboardCommand as Cmd;
    let (addr, force) = (|| options.required("addr"), options.has("force"));
    let proxy = || {
        let addr = options.optional("addr").map(ProxyName::Addr);
        let token = options.optional("token").map(ProxyName::Token);
        addr.or(token).or(options.number("pid").map(ProxyName::Id))
    };
    let source = || {
        anyhow::Ok(Source {
            from: options.required("from")?,
            from_auth: options.optional("from-auth"),
            auth: options.optional("auth"),
        })
    };
    Ok(match verb {
        "" => Cmd::Overview(options.optional("part")),
        "shutdown" => Cmd::Shutdown,
        "reload" => Cmd::Reload,
        "log-level" => Cmd::LogLevel(options.required(verb)?),
        "write-ack" => Cmd::WriteAck {
            mode: options.required(verb)?,
        },
        "failovers" => Cmd::Failovers {
            group: options.number("gid"),
            has_header: false,
        },
        "list-group" => Cmd::Listing(Listing::GroupRecords),
        "list-proxy" => Cmd::Listing(Listing::ProxyRecords),
        "group-status" => Cmd::Listing(Listing::Servers),
        "proxy-status" => Cmd::Listing(Listing::Proxies),
        "slots-status" => Cmd::Listing(Listing::Slots),
        "slots-assign" | "rebalance" => Cmd::Slots(slots(verb, options)?),
        "slot-action" => Cmd::Slots(slots(form, options)?),
        "create-proxy" => Cmd::Proxy(ProxyCommand::Add { addr: addr()? }),
        "online-proxy" => Cmd::Proxy(ProxyCommand::Online { addr: addr()? }),
        "remove-proxy" => {
            let proxy = proxy().context("no proxy given")?;
            Cmd::Proxy(ProxyCommand::Remove { proxy, force })
        }
        "reinit-proxy" => Cmd::Proxy(ProxyCommand::Resync {
            proxy: proxy(),
            force,
        }),
        "sentinel-add" => Cmd::Sentinel(SentinelCommand::Add { addr: addr()? }),
        "sentinel-del" => Cmd::Sentinel(SentinelCommand::Remove {
            addr: addr()?,
            force,
        }),
        "sentinel-resync" => Cmd::Sentinel(SentinelCommand::Resync),
        "import" => Cmd::Import(ImportCommand::Run {
            source: source()?,
            cut_over: options.has("cut-over"),
            dry_run: options.has("dry-run"),
            accept: Vec::new(),
        }),
        "verify" => Cmd::Import(ImportCommand::Verify(source()?)),
        _ => Cmd::Group(group(verb, options)?),
    })
}

fn group(verb: &str, options: &Options) -> anyhow::Result<GroupCommand> {
    let (gid, addr) = (|| options.needed_number("gid"), || options.required("addr"));
    let force = options.has("force");
    Ok(match verb {
        "create-group" => GroupCommand::Create { group: gid()? },
        "remove-group" => GroupCommand::Remove { group: gid()? },
        "resync-group" => GroupCommand::Resync {
            group: options.number("gid"),
        },
        "group-add" => GroupCommand::AddServer {
            group: gid()?,
            server: addr()?,
            datacenter: options.optional("datacenter"),
            force,
        },
        "group-del" => GroupCommand::RemoveServer {
            group: gid()?,
            server: addr()?,
            force: false,
        },
        "replica-groups" => GroupCommand::Reads {
            allow: options.has("enable"),
            group: options.number("gid"),
            server: options.optional("addr"),
            all: options.has("all"),
        },
        "promote-server" => GroupCommand::Promote {
            group: gid()?,
            server: addr()?,
            force,
            prints_listing: true,
        },
        "sync-action" => GroupCommand::Replicate {
            server: addr()?,
            cancel: options.has("remove"),
            force,
        },
        _ => bail!("--{verb} is not an action of a dashboard"),
    })
}

fn slots(action: &str, options: &Options) -> anyhow::Result<SlotsCommand> {
    let (wait, confirm) = (options.has("wait"), options.has("confirm"));
    let slot = || options.needed_number("sid");
    let move_to = |slots, target| {
        anyhow::Ok(SlotsCommand::Move {
            slots,
            from: options.number("gid-from"),
            count: options.number("num-slots"),
            to: options.needed_number(target)?,
            wait,
            force: false,
        })
    };
    Ok(match action {
        "slots-assign" => SlotsCommand::Assign {
            slots: options.range()?,
            to: options.number("gid"),
            offline: options.has("offline"),
            force: options.has("force"),
            confirm,
        },
        "rebalance" => SlotsCommand::Rebalance {
            by: options.optional("by"),
            move_pinned: false,
            confirm,
            wait,
            force: false,
        },
        "create" => move_to(Some(Slots::One(slot()?)), "gid")?,
        "create-range" => move_to(Some(options.range()?), "gid")?,
        "create-some" => move_to(None, "gid-to")?,
        "remove" => SlotsCommand::Dequeue(slot()?),
        "cancel" => SlotsCommand::Cancel {
            slots: Slots::One(slot()?),
        },
        "cancel-range" => SlotsCommand::Cancel {
            slots: options.range()?,
        },
        "interval" => SlotsCommand::Interval {
            micros: options.needed_integer(action)?,
        },
        "disabled" => SlotsCommand::SetDisabled(options.needed_integer(action)?),
        _ => bail!("--{action} is not an action on slots"),
    })
}

fn on_proxy(verb: &str, options: &Options) -> anyhow::Result<ProxyAction> {
    Ok(match verb {
        "" => ProxyAction::Overview(options.optional("part")),
        "start" => ProxyAction::Start,
        "shutdown" => ProxyAction::Shutdown,
        "log-level" => ProxyAction::LogLevel(options.required(verb)?),
        "reset-stats" => ProxyAction::ResetStats,
        "forcegc" => ProxyAction::ForceGc,
        "fillslots" => ProxyAction::FillSlots {
            file: options.required(verb)?,
            locked: options.has("locked"),
        },
        _ => bail!("--{verb} is not an action of a proxy"),
    })
}

fn on_store(verb: &str, options: &Options) -> anyhow::Result<StoreAction> {
    let product = || options.required("product");
    Ok(match verb {
        "dashboard-list" => StoreAction::List,
        "remove-lock" => StoreAction::RemoveLock(product()?),
        "config-dump" if options.has("legacy") => StoreAction::DumpLegacy(product()?),
        "config-dump" => StoreAction::Dump(product()?),
        "config-restore" => StoreAction::Restore(Restore {
            product: product()?,
            file: options.required(verb)?,
            confirm: options.has("confirm"),
            force: options.has("force"),
        }),
        _ => bail!("--{verb} is not an action on a coordinator"),
    })
}
