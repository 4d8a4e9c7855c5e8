//! The stateful sets of a release with their pods, as the job needs them.

use std::collections::BTreeMap;

use codis_core::addr::host_of;
use jiff::Timestamp;
use serde::Deserialize;
use serde_json::Value;

use super::api::{Api, Id, Kind};

/// The annotation for [`Set::kept_from`].
pub(crate) const KEPT_FROM: &str = "codis-ha/kept-from";
/// The annotation for [`Set::job`]. Jobs have it too.
pub(crate) const JOB: &str = "codis-ha/job";
/// The label with the name of a release.
pub(crate) const INSTANCE: &str = "app.kubernetes.io/instance";

pub(crate) struct Release {
    /// By component, such as `proxy` or `server-2`.
    pub sets: BTreeMap<String, Set>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Set {
    pub id: Id,
    pub component: String,
    pub replicas: usize,
    /// The job of the revision that has last rendered it.
    pub job: String,
    /// A job that must not remove it, because a rollback has started that job.
    pub kept_from: String,
    /// The controller has seen its template. Otherwise it is unknown which pods are outdated.
    pub is_observed: bool,
    /// In the order of their ordinals.
    pub pods: Vec<Pod>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Pod {
    pub id: Id,
    pub ordinal: usize,
    /// Its name in the addresses of the product.
    pub host: String,
    pub node: Option<String>,
    pub created: Timestamp,
    /// Its template is not that of its set.
    pub is_outdated: bool,
    /// `None` while it is ready.
    pub unready_since: Option<Timestamp>,
    /// Its main container is running.
    pub is_running: bool,
    pub is_stopping: bool,
}

/// An object of any kind.
#[derive(Deserialize)]
pub(crate) struct Object {
    pub metadata: Metadata,
    #[serde(default)]
    spec: Value,
    #[serde(default)]
    status: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Metadata {
    pub name: String,
    pub labels: BTreeMap<String, String>,
    annotations: BTreeMap<String, String>,
    uid: String,
    resource_version: String,
    generation: u64,
    creation_timestamp: String,
    deletion_timestamp: Option<String>,
}

impl Object {
    /// Returns the name of its release. Argo CD overwrites that label of the objects that it
    /// creates, but neither their selectors nor their templates.
    pub(crate) fn instance(&self) -> &str {
        let selected = self.spec["selector"]["matchLabels"][INSTANCE].as_str();
        let of_pods = self.spec["template"]["metadata"]["labels"][INSTANCE].as_str();
        let own = self.metadata.labels.get(INSTANCE).map(String::as_str);
        selected.or(of_pods).or(own).unwrap_or_default()
    }

    pub(crate) fn has_condition(&self, name: &str) -> bool {
        let mut conditions = self.status["conditions"].as_array().into_iter().flatten();
        conditions.any(|it| it["type"] == name && it["status"] == "True")
    }
}

impl Metadata {
    pub(crate) fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.get(name).map(String::as_str)
    }

    pub(super) fn id(&self) -> Id {
        Id {
            name: self.name.clone(),
            uid: self.uid.clone(),
            version: None,
        }
    }

    pub(crate) fn component(&self) -> &str {
        let label = self.labels.get("app.kubernetes.io/component");
        label.map_or("", String::as_str)
    }

    pub(crate) fn created(&self) -> Timestamp {
        self.creation_timestamp.parse().unwrap_or_default()
    }
}

impl Release {
    pub(super) async fn read(api: &Api, domain: &str) -> anyhow::Result<Self> {
        let sets = api.list(Kind::StatefulSet).await?;
        let pods = api.list(Kind::Pod).await?;
        let sets = sets.iter().map(|it| Set::of(it, &pods, domain));
        Ok(Self {
            sets: sets.map(|it| (it.component.clone(), it)).collect(),
        })
    }

    pub(crate) fn pods(&self) -> impl Iterator<Item = &Pod> {
        self.sets.values().flat_map(|it| &it.pods)
    }

    pub(crate) fn pod_at(&self, addr: &str) -> Option<&Pod> {
        self.pods().find(|it| it.host == host_of(addr))
    }
}

impl Set {
    fn of(set: &Object, pods: &[Object], domain: &str) -> Self {
        let Object {
            metadata,
            spec,
            status,
        } = set;
        let template = status["updateRevision"].as_str();
        let pods = pods
            .iter()
            .filter(|it| it.metadata.component() == metadata.component());
        let mut pods = Vec::from_iter(pods.filter_map(|it| Pod::of(it, template, domain)));
        pods.sort_by_key(|it| it.ordinal);
        let annotation = |name: &str| metadata.annotation(name).unwrap_or_default().to_owned();
        Self {
            id: Id {
                version: Some(metadata.resource_version.clone()),
                ..metadata.id()
            },
            component: metadata.component().to_owned(),
            replicas: usize::deserialize(&spec["replicas"]).unwrap_or(1),
            job: annotation(JOB),
            kept_from: annotation(KEPT_FROM),
            is_observed: status["observedGeneration"] == metadata.generation,
            pods,
        }
    }

    /// Returns the id of its group, if its pods are servers.
    pub(super) fn group(&self) -> Option<u32> {
        self.component.strip_prefix("server-")?.parse().ok()
    }

    /// Returns true if all its pods exist and are ready.
    pub(crate) fn is_whole(&self) -> bool {
        self.pods.iter().filter(|it| it.is_ready()).count() >= self.replicas
    }
}

impl Pod {
    fn of(pod: &Object, template: Option<&str>, domain: &str) -> Option<Self> {
        let Object {
            metadata,
            spec,
            status,
        } = pod;
        let mut conditions = status["conditions"].as_array().into_iter().flatten();
        let ready = conditions.find(|it| it["type"] == "Ready");
        let changed = ready.and_then(|it| it["lastTransitionTime"].as_str()?.parse().ok());
        let is_ready = ready.is_some_and(|it| it["status"] == "True");
        let hash = metadata.labels.get("controller-revision-hash");
        Some(Self {
            id: metadata.id(),
            ordinal: metadata.name.rsplit_once('-')?.1.parse().ok()?,
            host: format!("{}.{domain}", metadata.name),
            node: spec["nodeName"].as_str().map(str::to_owned),
            created: metadata.created(),
            is_outdated: hash.map(String::as_str) != template,
            unready_since: (!is_ready).then(|| changed.unwrap_or_else(|| metadata.created())),
            is_running: is_running(status),
            is_stopping: metadata.deletion_timestamp.is_some(),
        })
    }

    pub(crate) const fn is_ready(&self) -> bool {
        self.unready_since.is_none() && !self.is_stopping
    }
}

/// A service mesh may add other containers.
fn is_running(status: &Value) -> bool {
    let mut containers = status["containerStatuses"].as_array().into_iter().flatten();
    containers.any(|it| it["name"] == "main" && it["state"]["running"].is_object())
}
