//! Limits how much work may overtake older requests.
//!
//! The oldest request earns *credit* when it is sent, and a request that overtakes spends it. So
//! while a request waits, less work overtakes it than was ahead of it, plus [`CREDIT_MAX`],
//! [`RESERVE`] and one request. All amounts are weights.

/// The most credit that can be saved. With [`RESERVE`], it is one window.
const CREDIT_MAX: i64 = 8_000_000;
/// What light requests may spend while a heavy one is being paid for.
const RESERVE: u64 = 2_000_000;

#[derive(Debug)]
pub(super) struct Allowance {
    /// It is negative after a request that was heavier than the credit.
    credit: i64,
    reserve: u64,
}

impl Default for Allowance {
    fn default() -> Self {
        Self {
            credit: CREDIT_MAX,
            reserve: RESERVE,
        }
    }
}

impl Allowance {
    /// Returns true if any request may overtake. A heavy one could never save up for itself.
    #[inline]
    pub(crate) const fn has_credit(&self) -> bool {
        self.credit > 0
    }

    /// Returns true if a request may overtake without credit.
    pub(crate) const fn has_reserve_for(&self, weight: u64) -> bool {
        weight <= self.reserve
    }

    /// Records that the oldest request is sent.
    #[inline]
    pub(crate) fn earn(&mut self, weight: u64) {
        // Weights are estimates. The quarter that is not earned keeps the bound if they are off.
        let earned = weight - weight / 4;
        self.credit = self.credit.saturating_add_unsigned(earned).min(CREDIT_MAX);
        if self.has_credit() {
            self.reserve = RESERVE;
        }
    }

    /// Records that a request overtakes.
    #[inline]
    pub(crate) const fn spend(&mut self, weight: u64) {
        if !self.has_credit() {
            self.reserve = self.reserve.saturating_sub(weight);
        }
        self.credit = self.credit.saturating_sub_unsigned(weight);
    }
}
