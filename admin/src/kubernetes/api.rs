//! Calls the API server of Kubernetes with the service account of this pod.

use std::time::Duration;

use anyhow::{Context as _, bail};
use codis_runtime::http::percent_encoded;
use reqwest::{Certificate, Method, StatusCode};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::release::{INSTANCE, Object};

const ACCOUNT: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const CHART: &str = "app.kubernetes.io/name=codis-ha";
const CALL_MAX: Duration = Duration::from_secs(30);

/// The objects of one release.
pub(crate) struct Api {
    http: reqwest::Client,
    url: String,
    namespace: String,
    release: String,
}

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Pod,
    Claim,
    StatefulSet,
    Job,
    Budget,
}

/// Names an object. A change does not affect a later object with the same name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Id {
    pub name: String,
    pub uid: String,
    /// If set, a change also requires that the object is unchanged.
    pub version: Option<String>,
}

#[derive(Deserialize)]
struct List {
    items: Vec<Object>,
}

impl Id {
    fn delete_options(&self) -> Value {
        let preconditions = json!({"uid": self.uid, "resourceVersion": self.version});
        json!({"preconditions": preconditions, "propagationPolicy": "Background"})
    }
}

fn account_file(name: &str) -> anyhow::Result<String> {
    let path = format!("{ACCOUNT}/{name}");
    let text = std::fs::read_to_string(&path);
    Ok(text
        .with_context(|| format!("cannot read {path}"))?
        .trim()
        .to_owned())
}

impl Api {
    pub(crate) fn in_cluster(release: &str) -> anyhow::Result<Self> {
        let variable = |name| {
            let text = || format!("{name} is not set: only the job of the Helm chart can run this");
            std::env::var(name).with_context(text)
        };
        let host = variable("KUBERNETES_SERVICE_HOST")?;
        let port = variable("KUBERNETES_SERVICE_PORT")?;
        // An error means that it is installed already.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let roots = Certificate::from_pem_bundle(account_file("ca.crt")?.as_bytes())?;
        let http = reqwest::Client::builder().no_proxy().timeout(CALL_MAX);
        Ok(Self {
            http: http.tls_certs_only(roots).build()?,
            url: match host.contains(':') {
                true => format!("https://[{host}]:{port}"),
                false => format!("https://{host}:{port}"),
            },
            namespace: account_file("namespace")?,
            release: release.to_owned(),
        })
    }

    pub(super) async fn list(&self, kind: Kind) -> anyhow::Result<Vec<Object>> {
        let mut all = match kind {
            Kind::Pod | Kind::Claim => {
                self.select(kind, &format!("{CHART},{INSTANCE}={}", self.release))
                    .await?
            }
            _ => self.of_all_releases(kind).await?,
        };
        all.retain(|it| it.instance() == self.release);
        Ok(all)
    }

    /// Lists the objects of this chart in the namespace.
    pub(crate) async fn of_all_releases(&self, kind: Kind) -> anyhow::Result<Vec<Object>> {
        self.select(kind, CHART).await
    }

    async fn select(&self, kind: Kind, labels: &str) -> anyhow::Result<Vec<Object>> {
        let path = format!(
            "{}?labelSelector={}",
            self.path(kind),
            percent_encoded(labels)
        );
        Ok(self.get::<List>(&path).await?.items)
    }

    pub(crate) async fn node(&self, name: &str) -> anyhow::Result<Object> {
        self.get(&format!("/api/v1/nodes/{name}")).await
    }

    /// Deletes an object, unless it is gone already.
    pub(super) async fn delete(&self, kind: Kind, id: &Id) -> anyhow::Result<()> {
        let path = format!("{}/{}", self.path(kind), id.name);
        let answer = self.call(Method::DELETE, &path, Some(id.delete_options()));
        let answer = answer.await.map(drop);
        answer.with_context(|| format!("cannot delete {}", id.name))
    }

    /// Deletes a pod if its disruption budget allows it.
    pub(crate) async fn evict(&self, id: &Id) -> anyhow::Result<()> {
        let path = format!("{}/{}/eviction", self.path(Kind::Pod), id.name);
        let body = json!({
            "apiVersion": "policy/v1",
            "kind": "Eviction",
            "metadata": {"name": id.name},
            "deleteOptions": id.delete_options(),
        });
        let answer = self.call(Method::POST, &path, Some(body)).await.map(drop);
        answer.with_context(|| format!("cannot evict {}", id.name))
    }

    pub(crate) async fn annotate_set(
        &self,
        id: &Id,
        name: &str,
        value: &str,
    ) -> anyhow::Result<()> {
        let patch = json!({"metadata": {"annotations": {name: value}}});
        self.patch(Kind::StatefulSet, id, patch).await
    }

    /// Makes Kubernetes delete a budget when all of these stateful sets are gone.
    pub(crate) async fn set_owners(&self, budget: &Id, sets: &[&Id]) -> anyhow::Result<()> {
        let owner = |set: &&Id| {
            let Id { name, uid, .. } = set;
            json!({"apiVersion": "apps/v1", "kind": "StatefulSet", "name": name, "uid": uid})
        };
        let owners = Vec::from_iter(sets.iter().map(owner));
        let patch = json!({"metadata": {"ownerReferences": owners}});
        self.patch(Kind::Budget, budget, patch).await
    }

    async fn patch(&self, kind: Kind, id: &Id, patch: Value) -> anyhow::Result<()> {
        let path = format!("{}/{}", self.path(kind), id.name);
        let answer = self.call(Method::PATCH, &path, Some(patch)).await.map(drop);
        answer.with_context(|| format!("cannot change {}", id.name))
    }

    fn path(&self, kind: Kind) -> String {
        let (group, plural) = match kind {
            Kind::Pod => ("api", "pods"),
            Kind::Claim => ("api", "persistentvolumeclaims"),
            Kind::StatefulSet => ("apis/apps", "statefulsets"),
            Kind::Job => ("apis/batch", "jobs"),
            Kind::Budget => ("apis/policy", "poddisruptionbudgets"),
        };
        format!("/{group}/v1/namespaces/{}/{plural}", self.namespace)
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> anyhow::Result<T> {
        let read = async {
            anyhow::Ok(serde_json::from_slice(
                &self.call(Method::GET, path, None).await?,
            )?)
        };
        read.await
            .with_context(|| format!("cannot read {path} from Kubernetes"))
    }

    async fn call(
        &self,
        method: Method,
        path: &str,
        body: Option<Value>,
    ) -> anyhow::Result<Vec<u8>> {
        let may_be_gone = method == Method::DELETE;
        let format = match method {
            Method::PATCH => "application/merge-patch+json",
            _ => "application/json",
        };
        let request = self.http.request(method, format!("{}{path}", self.url));
        // The kubelet renews the token.
        let mut request = request.bearer_auth(account_file("token")?);
        if let Some(body) = body {
            request = request.header("content-type", format);
            request = request.body(body.to_string());
        }
        let response = request.send().await?;
        let (code, body) = (response.status(), response.bytes().await?);
        if code.is_success() || (may_be_gone && code == StatusCode::NOT_FOUND) {
            return Ok(body.into());
        }
        let status: Value = serde_json::from_slice(&body).unwrap_or_default();
        bail!(
            "{code}: {}",
            status["message"].as_str().unwrap_or("no message")
        )
    }
}
