//! The proleptic Gregorian calendar. Days count from 1970-01-01, and the year 0 is 1 BC.

pub(crate) const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
pub(crate) const WEEKDAYS: [&str; 7] =
    ["Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday", "Sunday"];
pub(crate) const JULIAN_DAY_OF_1970: i64 = 2_440_588;
/// The calendar repeats after 400 years.
pub(in crate::value) const CYCLE_DAYS: i64 = 146_097;
/// March 1 of the year 0. In years that start in March, the leap day comes last.
const FIRST_MARCH: i64 = -719_468;

pub(crate) fn count_month_days(year: i64, month: i64) -> i64 {
    match month {
        2 => 28 + i64::from(year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)),
        4 | 6 | 9 | 11 => 30,
        _ => 31,
    }
}

/// Converts a date to days. A month or day outside its range carries over.
pub(crate) const fn count_days(year: i64, month: i64, day: i64) -> i64 {
    let years = year + (month - 3).div_euclid(12);
    let leap_days = years.div_euclid(4) - years.div_euclid(100) + years.div_euclid(400);
    // From March on, every five months have 153 days.
    FIRST_MARCH + years * 365 + leap_days + ((month - 3).rem_euclid(12) * 153 + 2) / 5 + day - 1
}

/// Converts days to the year, month and day.
pub(crate) fn split_date(days: i64) -> (i64, i64, i64) {
    let mut rest = days - FIRST_MARCH;
    let mut year = 0;
    // Subtract whole cycles of 400, 100, 4 and 1 years. Their counts are capped, because the last
    // century and the last year of a cycle are one day longer.
    for (length, years, cycles_max) in
        [(CYCLE_DAYS, 400, i64::MAX), (36_524, 100, 3), (1_461, 4, 24), (365, 1, 3)]
    {
        let cycles = rest.div_euclid(length).min(cycles_max);
        rest -= cycles * length;
        year += cycles * years;
    }
    // `rest` now counts days since March 1. From there on, every five months have 153 days.
    let months_since_march = (rest * 5 + 2) / 153;
    let day = rest - (months_since_march * 153 + 2) / 5 + 1;
    let months_since_january = months_since_march + 2;
    (year + months_since_january / 12, months_since_january % 12 + 1, day)
}

/// Days since Monday.
pub(crate) fn find_weekday(days: i64) -> i64 {
    // Day 0 was a Thursday.
    (days + 3).rem_euclid(7)
}

/// The ISO year and week, which are those of the week's Thursday.
pub(crate) fn find_iso_week(days: i64) -> (i64, i64) {
    let thursday = days - find_weekday(days) + 3;
    let year = split_date(thursday).0;
    (year, (thursday - count_days(year, 1, 1)) / 7 + 1)
}

/// The number of the period of `length` years, such as a century, that contains `year`. It is
/// negative before the year 1, and never zero.
pub(crate) fn number_period(year: i64, length: i64) -> i64 {
    (year - 1).div_euclid(length) + i64::from(year > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn calendar_agrees_with_jiff() {
        let epoch = jiff::civil::date(1970, 1, 1);
        for days in (-JULIAN_DAY_OF_1970..2_932_896).step_by(367).chain(10_950..11_400) {
            let date = epoch + jiff::Span::new().days(days);
            let expected = (date.year().into(), date.month().into(), date.day().into());
            assert_eq!(split_date(days), expected);
            assert_eq!(count_days(expected.0, expected.1, expected.2), days);
        }
    }
}
