//! The figures of all rounds, as a table.

use std::fmt;
use std::time::Duration;

/// One measurement.
pub(crate) struct Figure {
    name: &'static str,
    unit: &'static str,
    value: f64,
    target: Option<f64>,
}

impl Figure {
    pub(crate) fn seconds(name: &'static str, time: Duration) -> Self {
        Self::of(name, time.as_secs_f64(), " s")
    }

    pub(crate) fn millis(name: &'static str, time: Duration) -> Self {
        Self::of(name, time.as_secs_f64() * 1000.0, " ms")
    }

    pub(crate) const fn ratio(name: &'static str, ratio: f64) -> Self {
        Self::of(name, ratio, "")
    }

    const fn of(name: &'static str, value: f64, unit: &'static str) -> Self {
        Self {
            name,
            unit,
            value,
            target: None,
        }
    }

    /// Sets its target, in its unit.
    pub(crate) const fn at_most(mut self, target: f64) -> Self {
        self.target = Some(target);
        self
    }
}

/// Rows in the order of their first measurement.
#[derive(Default)]
pub(crate) struct Figures(Vec<Row>);

struct Row {
    subject: &'static str,
    first: Figure,
    /// In ascending order.
    values: Vec<f64>,
}

impl Figures {
    pub(crate) fn add(&mut self, subject: &'static str, figures: impl IntoIterator<Item = Figure>) {
        for figure in figures {
            let is_same = |row: &&mut Row| row.subject == subject && row.first.name == figure.name;
            match self.0.iter_mut().find(is_same) {
                Some(row) => {
                    row.values.push(figure.value);
                    row.values.sort_by(f64::total_cmp);
                }
                None => self.0.push(Row {
                    subject,
                    values: vec![figure.value],
                    first: figure,
                }),
            }
        }
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|row| writeln!(f, "{row}"))
    }
}

impl fmt::Display for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (values, count) = (&self.values, self.values.len());
        let Figure { name, unit, .. } = self.first;
        let median = values[(count - 1) / 2].midpoint(values[count / 2]);
        let (least, most) = (values[0], values[count - 1]);
        let subject = self.subject;
        write!(f, "{subject:<17}{name:<30}{median:>6.2}{unit:<3}")?;
        write!(f, " ({least:.2} - {most:.2})")?;
        if let Some(target) = self.first.target {
            let met = values.iter().filter(|value| **value <= target).count();
            write!(f, ", at most {target}{unit} in {met} of {count}")?;
        }
        Ok(())
    }
}
