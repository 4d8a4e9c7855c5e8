//! The database rules of Valkey 9.1: `alldbs`, `resetdbs`, `db=0,1`.

use std::collections::BTreeSet;
use std::fmt;

use crate::RuleError;
use crate::selector::RULES_MAX;

/// The databases that a selector applies to; `None` means all.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Databases(Option<BTreeSet<u32>>);

impl Databases {
    pub(crate) const ALL: Self = Self(None);
    pub(crate) const NONE: Self = Self(Some(BTreeSet::new()));

    pub(crate) const fn is_all(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn contains(&self, db: u32) -> bool {
        self.0.as_ref().is_none_or(|numbers| numbers.contains(&db))
    }

    /// Parses the numbers after `db=`.
    pub(crate) fn listed(numbers: &str) -> Result<Self, RuleError> {
        let number = |text: &str| match text.parse::<i64>() {
            Ok(number) => u32::try_from(number).map_err(|_| RuleError::DatabaseOutOfRange),
            Err(_) => Err(RuleError::Syntax),
        };
        let numbers: BTreeSet<u32> = numbers.split(',').map(number).collect::<Result<_, _>>()?;
        if numbers.len() > RULES_MAX {
            return Err(RuleError::TooMany);
        }
        Ok(Self(Some(numbers)))
    }
}

/// Writes the rule and a space. `alldbs` is the default and unknown to Redis, so it is omitted.
impl fmt::Display for Databases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Some(numbers) = &self.0 else {
            return Ok(());
        };
        if numbers.is_empty() {
            return f.write_str("resetdbs ");
        }
        let texts: Vec<String> = numbers.iter().map(u32::to_string).collect();
        write!(f, "db={} ", texts.join(","))
    }
}
