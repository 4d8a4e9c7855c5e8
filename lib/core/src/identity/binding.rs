//! The user as which the replicas of one group log in. No other server has it.

use std::fmt;

use sha2::{Digest as _, Sha256};

use crate::paths::{check_product_name, monitor_name};

const PREFIX: &str = "codis-group:";

/// The `masterauth` of a bound server that needs no password. A replica sends its user only if it
/// has one.
pub const NO_PASSWORD: &str = "codis-no-password";

/// The rules of the group's user, besides its passwords.
pub const REPLICATION_RIGHTS: [&str; 4] = ["+ping", "+psync", "+sync", "+replconf"];

/// The name `codis-group:PRODUCT:GROUP:RANDOM`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Binding {
    /// The name of the product.
    pub product: String,
    /// The id of the group.
    pub group: u32,
    /// Distinguishes groups with equal names.
    pub random: u64,
}

impl Binding {
    /// Returns the binding of a server that was removed from this group. No server has that user.
    #[must_use]
    pub fn revoked(&self) -> Self {
        let (product, group) = (self.product.clone(), self.group);
        Self {
            product,
            group,
            random: 0,
        }
    }

    /// Returns true for a result of [`Self::revoked`].
    pub const fn is_revoked(&self) -> bool {
        self.random == 0
    }

    /// Returns `None` for any other user.
    pub fn parse(user: &str) -> Option<Self> {
        let (product, rest) = user.strip_prefix(PREFIX)?.split_once(':')?;
        let (group, random) = rest.split_once(':')?;
        check_product_name(product).ok()?;
        let binding = Self {
            product: product.to_owned(),
            group: group.parse().ok()?,
            random: u64::from_str_radix(random, 16).ok()?,
        };
        (binding.to_string() == user).then_some(binding)
    }

    /// Returns the name under which sentinels monitor the group.
    pub fn monitor_name(&self) -> String {
        monitor_name(&self.product, self.group)
    }

    /// Returns the ACL rule that allows a password, as `ACL LIST` shows it.
    pub fn password_rule(password: &str) -> String {
        format!("#{}", hex::encode(Sha256::digest(password)))
    }
}

impl fmt::Display for Binding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (product, group, random) = (&self.product, self.group, self.random);
        write!(f, "{PREFIX}{product}:{group}:{random:016x}")
    }
}
