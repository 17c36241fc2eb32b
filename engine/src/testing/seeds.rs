//! How many seeds a random test runs. The usual run takes a sample; `deploy/soak tests` sets
//! `AERODB_TEST_FULL=1` and runs all of them.

/// The sample is every fifth seed. Tests choose variants by `seed % 2`, `% 4` and so on, and a
/// prime step covers them all.
const SAMPLE_STEP: usize = 5;

/// The seeds of a test that has `all` of them.
pub(crate) fn seeds(all: u64) -> impl Iterator<Item = u64> {
    (0..all).step_by(if is_full() { 1 } else { SAMPLE_STEP })
}

/// How many cases a property test runs, of `all` that it has.
pub(crate) fn cases(all: u32) -> u32 {
    if is_full() { all } else { all.div_ceil(SAMPLE_STEP as u32) }
}

/// The minimum count to expect of an event that occurs `all` times with all seeds. For the sample
/// it is half of the proportional share, because few seeds vary more.
pub(crate) fn at_least(all: usize) -> usize {
    if is_full() { all } else { all / SAMPLE_STEP / 2 }
}

fn is_full() -> bool {
    std::env::var("AERODB_TEST_FULL").is_ok_and(|text| text == "1")
}
