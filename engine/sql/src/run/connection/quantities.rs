//! The numeric values of configuration parameters, which can have a unit of time or memory.

/// The units of time in milliseconds, from the largest.
const TIME_UNITS: &[(&str, f64)] =
    &[("d", 8.64e7), ("h", 3.6e6), ("min", 6e4), ("s", 1e3), ("ms", 1.0), ("us", 1e-3)];
/// The units of memory in bytes, from the largest.
const MEMORY_UNITS: &[(&str, f64)] = &[
    ("TB", 1_099_511_627_776.0),
    ("GB", 1_073_741_824.0),
    ("MB", 1_048_576.0),
    ("kB", 1_024.0),
    ("B", 1.0),
];

/// The numbers that a parameter accepts.
#[derive(Clone, Copy)]
pub(super) struct QuantityRange {
    pub(super) is_integer: bool,
    pub(super) min: f64,
    pub(super) max: f64,
    /// The parameter's base unit. It applies to `min`, `max`, and any value without a unit.
    pub(super) unit: Option<&'static str>,
}

impl QuantityRange {
    pub(super) const TIMEOUT: Self =
        Self { is_integer: true, min: 0.0, max: i32::MAX as f64, unit: Some("ms") };

    /// Returns the accepted units with their sizes, and the size of the base unit. Sizes are in
    /// milliseconds or bytes.
    fn list_units(self) -> (&'static [(&'static str, f64)], f64) {
        match self.unit {
            Some("ms") => (TIME_UNITS, 1.0),
            Some("s") => (TIME_UNITS, 1e3),
            Some("B") => (MEMORY_UNITS, 1.0),
            Some("kB") => (MEMORY_UNITS, 1_024.0),
            Some("8kB") => (MEMORY_UNITS, 8_192.0),
            _ => (&[], 1.0),
        }
    }

    /// Converts a value such as `4MB` to the base unit. Returns `None` if it is invalid or out of
    /// range.
    pub(super) fn parse(self, value: &str) -> Option<f64> {
        let value = value.trim();
        let number = value.trim_end_matches(|it: char| it.is_ascii_alphabetic());
        let (units, own) = self.list_units();
        let factor = match &value[number.len()..] {
            "" => 1.0,
            unit => units.iter().find(|(name, _)| *name == unit)?.1 / own,
        };
        let exact = number.trim().parse::<f64>().ok()? * factor;
        let amount = if self.is_integer { exact.round_ties_even() } else { exact };
        (self.min..=self.max).contains(&amount).then_some(amount)
    }

    /// Formats `amount` in the largest unit that divides it.
    pub(super) fn format(self, amount: f64) -> String {
        let (units, own) = self.list_units();
        let mut converted = units.iter().map(|(unit, size)| (amount * own / size, unit));
        match converted.find(|(count, _)| count.fract() == 0.0) {
            Some((count, unit)) if amount > 0.0 => format!("{count}{unit}"),
            _ => amount.to_string(),
        }
    }
}
