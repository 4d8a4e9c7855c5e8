//! Groups whose clients delay each other, and masters whose main thread has little time left.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::observed::{Info, Observed};
use super::{Code, Symptom};
use codis_core::api::{Overload, Severity};
use codis_core::model::{Group, Proxy};

/// The processor time in each second from which a master is overloaded.
pub const OVERLOAD: Duration = Duration::from_millis(800);
/// The least time that it is measured over.
const WINDOW_SECONDS: f64 = 10.0;

#[derive(Clone, Copy, Debug)]
struct Sample {
    seconds: f64,
    cpu_seconds: f64,
}

/// The recent CPU times of each master by its run id, oldest first.
#[derive(Debug, Default)]
pub(super) struct Load {
    samples: BTreeMap<String, VecDeque<Sample>>,
    /// Replaces [`OVERLOAD`].
    pub limit: Option<Duration>,
}

impl Load {
    pub(crate) fn check(&mut self, seen: &Observed<'_>, out: &mut Vec<Symptom>) {
        let mut known = std::mem::take(&mut self.samples);
        let limit = 100.0 * self.limit.unwrap_or(OVERLOAD).as_secs_f64();
        // A bulk load keeps a master busy too. Proxies that detect overloads know if it does harm.
        let mut proxies = seen.stats.proxy.models.iter();
        let severity = match proxies.all(|proxy| overloads(seen, proxy).is_some()) {
            true => Severity::Info,
            false => Severity::Warning,
        };
        for group in &seen.stats.group.models {
            out.extend(delays(seen, group));
            let addr = group.servers.first().map_or("", |it| &it.addr);
            // A poll may time out because of the load.
            let polled = seen.stats.group.stats.get(addr);
            let polled = polled.map(|it| it.last.as_deref().unwrap_or(it));
            let Some(info) = polled.map(|it| Info(&it.stats)) else {
                continue;
            };
            let mut samples = known.remove(info.text("run_id")).unwrap_or_default();
            let percent = sample(info).and_then(|new| busy_percent(&mut samples, new));
            let is_up = seen.stats.server_poll(addr).up().is_some();
            let percent = percent.filter(|it| is_up && *it >= limit);
            out.extend(percent.map(|it| busy(severity, group.id, addr, it.min(100.0).round())));
            self.samples.insert(info.text("run_id").to_owned(), samples);
        }
    }
}

fn sample(info: Info<'_>) -> Option<Sample> {
    let number = |name| info.text(name).parse::<f64>().ok();
    Some(Sample {
        seconds: number("server_time_usec")? / 1e6,
        cpu_seconds: number("used_cpu_user_main_thread")? + number("used_cpu_sys_main_thread")?,
    })
}

fn busy_percent(samples: &mut VecDeque<Sample>, new: Sample) -> Option<f64> {
    samples.retain(|it| it.seconds < new.seconds);
    samples.push_back(new);
    let is_old = |it: &Sample| new.seconds - it.seconds >= WINDOW_SECONDS;
    while samples.get(1).is_some_and(is_old) {
        samples.pop_front();
    }
    let first = samples.front().filter(|it| is_old(it))?;
    Some(100.0 * (new.cpu_seconds - first.cpu_seconds) / (new.seconds - first.seconds))
}

/// Returns `None` if the proxy does not answer, or does not detect overloads.
fn overloads<'a>(seen: &Observed<'a>, proxy: &Proxy) -> Option<&'a Vec<Overload>> {
    seen.stats.proxy_poll(proxy).up()?;
    seen.facts.overloads.get(&proxy.token)
}

/// Reports the worst delays at a server of the group that a backlog at any proxy explains.
fn delays(seen: &Observed<'_>, group: &Group) -> Option<Symptom> {
    let proxies = seen.stats.proxy.models.iter();
    let reports = proxies
        .filter_map(|proxy| overloads(seen, proxy))
        .flatten()
        .filter(|overload| group.servers.iter().any(|it| it.addr == overload.server));
    let (delayed, cause) = (reports.clone())
        .filter(|delayed| delayed.waited_ms > 0)
        .filter_map(|delayed| {
            let mut all = [delayed].into_iter().chain(reports.clone());
            let cause = all.find(|it| it.server == delayed.server && !it.client.is_empty())?;
            Some((delayed, cause))
        })
        .max_by_key(|(delayed, _)| delayed.waited_ms)?;
    let (gid, addr, millis) = (group.id, &delayed.server, delayed.waited_ms);
    let (command, client) = (&cause.command, &cause.client);
    let symptom = Symptom::of_group(Severity::Warning, Code::GroupOverloaded, gid)
        .summary(format!(
            "Group {gid} is overloaded. Client {client} has the most waiting work: {command}."
        ))
        .effect(format!(
            "Other clients have waited up to {millis} ms for {addr}."
        ))
        .advice(
            "Find its hottest keys, and the clients in codis-admin client list. Reduce that load.",
        );
    Some(symptom.admin(format!("keys hot --group {gid}")))
}

fn busy(severity: Severity, gid: u32, addr: &str, percent: f64) -> Symptom {
    Symptom::of_group(severity, Code::GroupOverloaded, gid)
        .summary(format!(
            "Master {addr} of group {gid} is busy {percent} % of the time."
        ))
        .effect("Its requests get slower, and more load would make them queue.")
        .advice("Reduce the requests for its hottest keys, or migrate slots to other groups.")
        .admin(format!("keys hot --group {gid}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_window_counts() {
        let mut samples = VecDeque::new();
        let mut at = |seconds, cpu_seconds| {
            let new = Sample {
                seconds,
                cpu_seconds,
            };
            busy_percent(&mut samples, new)
        };
        assert_eq!([at(100., 5.), at(109., 14.)], [None, None]);
        assert_eq!([at(110., 14.), at(110., 14.)], [Some(90.), Some(90.)]);
        assert_eq!(at(120., 15.), Some(10.));
        // The clock was set back.
        assert_eq!(at(50., 16.), None);
    }
}
