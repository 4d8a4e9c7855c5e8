//! The state behind the findings and the charts.

use std::sync::{Mutex, MutexGuard, PoisonError};

use codis_core::model::SlotMapping;
use codis_core::series::Series;
use codis_findings::{Judge, OVERLOAD};
use codis_topom::slots::tally::Tally;

use crate::term::polls::unixtime;

/// What findings and charts remember during one term.
#[derive(Debug)]
pub(crate) struct Health {
    judge: Mutex<Judge>,
    series: Mutex<Series>,
    tally: Mutex<Tally>,
}

impl Default for Health {
    fn default() -> Self {
        let overload = codis_runtime::timers::scaled("overload", OVERLOAD);
        Self {
            judge: Mutex::new(Judge::starting(unixtime()).overloaded_from(overload)),
            series: Mutex::default(),
            tally: Mutex::default(),
        }
    }
}

impl Health {
    /// Locks the judge.
    pub(crate) fn judge(&self) -> MutexGuard<'_, Judge> {
        self.judge.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Locks the traffic of the last hour.
    pub(crate) fn series(&self) -> MutexGuard<'_, Series> {
        self.series.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how many slots the current migration has finished. Callers hold the judge, so
    /// they pass the records in order.
    pub(crate) fn count_migrated(&self, slots: &[SlotMapping]) -> usize {
        let mut tally = self.tally.lock().unwrap_or_else(PoisonError::into_inner);
        tally.count(slots)
    }
}
