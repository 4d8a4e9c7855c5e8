//! The status of each product. For a dashboard without that route, it is computed here.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};

use codis_core::api::{Finding, MissingProtection, Overview, Status};
use codis_findings::{self as findings, Judge};
use codis_runtime::http::{Client, ClientError};
use serde::Serialize;

/// How long a dashboard may take, so that one that hangs does not hold up the start page.
const READ_MAX: Duration = Duration::from_secs(3);

/// A row of the start page.
#[derive(Debug, Serialize)]
pub(crate) struct Summary {
    product: String,
    findings: Vec<Finding>,
    groups: usize,
    requests: u64,
    memory: u64,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing_protections: Vec<MissingProtection>,
}

impl From<Status> for Summary {
    fn from(status: Status) -> Self {
        let masters = status.groups.iter().filter_map(|it| it.servers.first());
        Self {
            groups: status.groups.len(),
            requests: status.proxies.iter().map(|it| it.requests).sum(),
            memory: masters.map(|it| it.memory).sum(),
            product: status.product,
            findings: status.findings,
            missing_protections: status.missing_protections.unwrap_or_default(),
        }
    }
}

/// Sorts the products: worst first, then by the number of findings and by name.
pub(crate) fn sort(products: &mut [Summary]) {
    products.sort_by_cached_key(|it| {
        let worst = it.findings.iter().map(|it| it.severity).max();
        (
            std::cmp::Reverse((worst, it.findings.len())),
            it.product.clone(),
        )
    });
}

#[derive(Debug, Default)]
struct Known {
    judge: Judge,
    silent_since: Option<i64>,
}

/// Reads the status from dashboards.
#[derive(Debug)]
pub(crate) struct Reader {
    client: Client,
    /// By product.
    known: Mutex<BTreeMap<String, Known>>,
}

impl Default for Reader {
    fn default() -> Self {
        Self {
            client: Client::new(READ_MAX, READ_MAX).as_program("codis-fe"),
            known: Mutex::default(),
        }
    }
}

impl Reader {
    fn known(&self) -> MutexGuard<'_, BTreeMap<String, Known>> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reads the status of `product` from the dashboard at `addr`, with the value of an
    /// `Authorization` header.
    ///
    /// # Errors
    /// The dashboard does not answer, or rejects the credentials.
    pub(crate) async fn read(
        &self,
        product: &str,
        addr: &str,
        auth: Option<&str>,
    ) -> Result<Status, ClientError> {
        if addr.is_empty() {
            return Err(ClientError::Withheld(
                "no dashboard is registered".to_owned(),
            ));
        }
        let with_auth = auth.map(|auth| self.client.with_header("authorization", auth));
        let client = with_auth.as_ref().unwrap_or(&self.client);
        let mut status: Status = match client.get(addr, "/topom/status").await {
            Err(ClientError::Status { code: 404, .. }) => {
                let mut overview: Overview = client.get(addr, "/topom").await?;
                let mut known = self.known();
                let judge = &mut known.entry(product.to_owned()).or_default().judge;
                let found =
                    judge.judge_codis32(&overview.model.product_name, &overview.stats, now());
                overview.stats.findings = Some(found);
                Status::of(overview, now())
            }
            status => status?,
        };
        self.known()
            .entry(product.to_owned())
            .or_default()
            .silent_since = None;
        product.clone_into(&mut status.product);
        // For Codis 3.2 or a standby, all that its status shows.
        if status.missing_protections.is_none() {
            status.missing_protections = Some(MissingProtection::all_of(&status, &[], false));
        }
        Ok(status)
    }

    /// Returns the status of a product that could not be read.
    pub(crate) fn unreadable(&self, product: &str, error: &ClientError) -> Status {
        let mut known = self.known();
        let since = &mut known.entry(product.to_owned()).or_default().silent_since;
        let finding = match error {
            ClientError::Status { code: 401, .. } => findings::refused_password,
            _ => findings::no_dashboard,
        };
        Status {
            product: product.to_owned(),
            time: now(),
            findings: vec![finding(*since.get_or_insert_with(now), &error.to_string())],
            ..Status::default()
        }
    }
}

fn now() -> i64 {
    let since = UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(since.as_secs()).unwrap_or(i64::MAX)
}
