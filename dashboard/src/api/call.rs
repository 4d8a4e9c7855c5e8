//! Extractors for what every call carries: the caller, the `xauth`, and the path parameters.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use axum::extract::{FromRequestParts, Path};
use axum::http::request::Parts;
use codis_runtime::http::change::WAIT_SECONDS_MAX;
use codis_topom::dashboard::Trust;
use codis_topom::judge::Product;

use super::{App, audited};
use crate::base::failure::Failure;
use crate::term::context::Context;
use crate::term::state::Audit;

/// A call with a valid `xauth`, if its route requires one.
#[derive(Debug)]
pub(super) struct Authorized {
    pub app: App,
    pub audit: Audit,
    parameters: BTreeMap<String, String>,
}

/// A valid call to a dashboard that is online.
#[derive(Debug)]
pub(super) struct Call {
    pub context: Arc<Context>,
    pub authorized: Authorized,
    /// How long the call waits for the proxies to confirm slots.
    pub patience: Duration,
    is_checked: bool,
    /// The call has `?check=keys`, so it must not hide keys. Any other harm is a warning.
    pub guards_keys: bool,
}

impl Authorized {
    /// Returns a parameter as text.
    pub(super) fn text(&self, name: &str) -> Result<&str, Failure> {
        let value = self.parameters.get(name).map(String::as_str);
        value
            .filter(|_| name == "addr")
            .map_or(Ok(()), crate::peers::names::check_length)?;
        value
            .filter(|value| !value.is_empty())
            .ok_or_else(|| Failure::new(format!("missing {name}")))
    }

    /// Returns a parameter as an integer.
    pub(crate) fn integer(&self, name: &str) -> Result<i64, Failure> {
        self.text(name)?
            .parse()
            .map_err(|_| Failure::new(format!("invalid {name}")))
    }

    /// Returns a parameter as a boolean: any non-zero integer is true.
    pub(crate) fn flag(&self, name: &str) -> Result<bool, Failure> {
        Ok(self.integer(name)? != 0)
    }
}

impl Call {
    /// Returns the id of a group that should exist.
    pub(super) fn group(&self) -> Result<u32, Failure> {
        Ok(codis_topom::edit::group_id(self.integer("gid")?)?)
    }

    /// Like [`Self::group`]; 0 stands for all groups.
    pub(crate) fn group_or_all(&self) -> Result<Option<u32>, Failure> {
        (self.integer("gid")? != 0)
            .then(|| self.group())
            .transpose()
    }

    /// Returns warnings about what a change would break. With `?check=1` that is an error instead;
    /// the tools of Codis 3.2 do not send it.
    pub(crate) fn judge(&self, change: impl FnOnce(&mut Product)) -> Result<Vec<String>, Failure> {
        self.accept(crate::operations::hosts::harms(&self.context, change))
    }

    /// Like [`Self::judge`], for harms that are known.
    pub(crate) fn accept(&self, harms: Vec<String>) -> Result<Vec<String>, Failure> {
        match self.is_checked && !harms.is_empty() {
            false => Ok(harms),
            true => Err(Self::refusal(&harms)),
        }
    }

    pub(super) fn refusal(harms: &[String]) -> Failure {
        let harms = harms.join("; ");
        Failure::new(format!(
            "nothing was changed, because {harms}; --force accepts that"
        ))
    }

    /// Returns the caller, for the audit log.
    pub(super) fn audit(&self) -> Audit {
        self.authorized.audit.clone()
    }
}

impl Deref for Call {
    type Target = Authorized;

    fn deref(&self) -> &Authorized {
        &self.authorized
    }
}

impl FromRequestParts<App> for Authorized {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Failure> {
        let parameters = Path::<BTreeMap<String, String>>::from_request_parts(parts, app).await;
        let Path(parameters) = parameters.map_err(|error| Failure::new(error.body_text()))?;
        if let Some(xauth) = parameters.get("xauth") {
            app.check(xauth)?;
        }
        let followed = parts.extensions.get::<Audit>().cloned();
        let audit = followed.unwrap_or_else(|| audited::audit_of(parts));
        Ok(Self {
            app: app.clone(),
            audit,
            parameters,
        })
    }
}

impl FromRequestParts<App> for Call {
    type Rejection = Failure;

    async fn from_request_parts(parts: &mut Parts, app: &App) -> Result<Self, Failure> {
        let authorized = Authorized::from_request_parts(parts, app).await?;
        let context = app.context()?;
        if parts.method == axum::http::Method::PUT {
            let is_decided = |it: &Trust| *it != Trust::Checking;
            context.lease.until_trust(is_decided).await;
            let path = parts.uri.path();
            let path = path.strip_prefix("/api/topom").unwrap_or(path);
            let repairs = ["/records/", "/reload/"]
                .iter()
                .any(|it| path.starts_with(it));
            if let Some(objection) = context.lease.objection().filter(|_| !repairs) {
                return Err(Failure::new(objection.to_string()));
            }
        }
        let mut query = parts.uri.query().unwrap_or_default().split('&');
        let wait = query.clone().find_map(|it| it.strip_prefix("wait="));
        let patience = match wait.map(str::parse) {
            None => crate::operations::groups::WAIT_MAX,
            Some(Ok(seconds @ 1..=WAIT_SECONDS_MAX)) => Duration::from_secs(seconds),
            Some(_) => {
                let text = format!("invalid wait: expected 1 to {WAIT_SECONDS_MAX} seconds");
                return Err(Failure::new(text));
            }
        };
        Ok(Self {
            context,
            authorized,
            patience,
            guards_keys: query.clone().any(|it| it == "check=keys"),
            is_checked: query.any(|it| it == "check=1"),
        })
    }
}
