//! Waits for the replicas that a server lists: for imports and deletions, which destroy no last
//! copy. Migrations query the replicas on record ([`crate::Witness`]).

use crate::error::Error;
use crate::link::{Link, broken};
use crate::replication;

/// How long `WAIT` may take, in milliseconds: while clients wait, and while they do not.
const HELD_MAX: &str = "500";
const POLL_MAX: &str = "20";

/// A replica as its master lists it.
#[derive(Debug, PartialEq, Eq)]
struct Replica {
    /// It has loaded its snapshot.
    is_online: bool,
    offset: u64,
}

/// Waits until the replicas that are online have all writes of this connection.
pub(crate) async fn replicate(link: &mut Link) -> Result<(), Error> {
    let listed = listed(&link.info("replication").await?);
    let replicas = listed.iter().filter(|it| it.is_online).count();
    let have = wait(link, replicas, HELD_MAX).await?;
    if have >= replicas {
        return Ok(());
    }
    Err(Error::LateReplicas {
        addr: link.addr().to_owned(),
        have,
        replicas,
    })
}

/// Whether all replicas, also those in their first sync, have the replication stream up to `goal`.
/// The first call sets that to the end of the replication stream: a distant replica never has the
/// writes of the last moment.
pub(crate) async fn have_reached(link: &mut Link, goal: &mut Option<u64>) -> Result<bool, Error> {
    let info = link.info("replication").await?;
    let end =
        replication::offset(&info).ok_or_else(|| broken(link.addr(), &"no replication offset"))?;
    let (goal, listed) = (*goal.get_or_insert(end), listed(&info));
    // Without `WAIT` a replica reports its offset only once a second.
    Ok(listed.iter().all(|it| it.is_online && it.offset >= goal)
        || wait(link, listed.len(), POLL_MAX).await? >= listed.len())
}

async fn wait(link: &mut Link, replicas: usize, millis: &str) -> Result<usize, Error> {
    if replicas == 0 {
        return Ok(0);
    }
    let have = link.call(&["WAIT", &replicas.to_string(), millis]).await?;
    Ok(have.as_int().and_then(|it| it.try_into().ok()).unwrap_or(0))
}

/// Parses the replicas in the text of `INFO`. A copier that follows the replication stream is
/// listed with port 0, and has no data.
fn listed(info: &str) -> Vec<Replica> {
    let replica = |line: &str| {
        let (_, fields) = line.trim_end().strip_prefix("slave")?.split_once(':')?;
        let field = |name| fields.split(',').find_map(|it| it.strip_prefix(name));
        let replica = Replica {
            is_online: field("state=")? == "online",
            offset: field("offset=")?.parse().ok()?,
        };
        (field("port=")? != "0").then_some(replica)
    };
    info.lines().filter_map(replica).collect()
}

#[cfg(test)]
mod tests {
    use super::{Replica, listed};

    #[test]
    fn replicas_are_listed_without_copiers() {
        let info = "slave_read_only:1\r\nconnected_slaves:3\r\n\
                    slave0:ip=::1,port=6380,state=online,offset=71,lag=0\r\n\
                    slave1:ip=10.0.0.1,port=0,state=online,offset=0,lag=0\r\n\
                    slave2:ip=10.0.0.2,port=6380,state=send_bulk,offset=0,lag=0,type=replica\r\n";
        let replica = |is_online, offset| Replica { is_online, offset };
        assert_eq!(listed(info), [replica(true, 71), replica(false, 0)]);
    }
}
