//! Dates and times as PostgreSQL writes them, in the form of RFC 3339.

use jiff::SignedDuration;
use jiff::civil::DateTime;

/// Appends a date and time with its offset; one without an offset is in UTC. The error says what
/// is wrong with it.
pub(crate) fn date_time(text: &str, into: &mut Vec<u8>) -> Result<(), &'static str> {
    let (date, time, offset) = parts(text)?;
    // Offsets of the time before time zones have seconds, which RFC 3339 lacks.
    if offset.is_some_and(|offset| offset.len() > 6) {
        let moment = in_utc(date, time, offset.unwrap_or_default());
        let moment = moment.ok_or("invalid timestamp")?;
        into.extend_from_slice(moment.to_string().as_bytes());
        into.push(b'Z');
        return Ok(());
    }
    append(date, time, into);
    match offset {
        None | Some("Z" | "z" | "+00" | "+00:00") => into.push(b'Z'),
        Some(offset) => {
            into.extend_from_slice(offset.as_bytes());
            match offset.len() {
                3 => into.extend_from_slice(b":00"),
                // `+0530` is how other programs write it.
                5 => into.insert(into.len() - 2, b':'),
                _ => {}
            }
        }
    }
    Ok(())
}

/// Appends a date and time that has no time zone.
pub(crate) fn local_date_time(text: &str, into: &mut Vec<u8>) -> Result<(), &'static str> {
    let (date, time, _) = parts(text)?;
    append(date, time, into);
    Ok(())
}

/// The error says what is wrong with a date.
pub(crate) fn check_date(text: &str) -> Result<(), &'static str> {
    if has_form(text.as_bytes(), b"0000-00-00") { Ok(()) } else { Err(problem(text)) }
}

fn append(date: &str, time: &str, into: &mut Vec<u8>) {
    into.extend_from_slice(date.as_bytes());
    into.push(b'T');
    into.extend_from_slice(time.as_bytes());
    if time.len() == 5 {
        into.extend_from_slice(b":00");
    }
}

/// Date, time of day, and offset.
fn parts(text: &str) -> Result<(&str, &str, Option<&str>), &'static str> {
    let bytes = text.as_bytes();
    if !has_form(bytes.get(..10).unwrap_or_default(), b"0000-00-00") {
        return Err(problem(text));
    }
    let (date, rest) = text.split_at(10);
    if rest.is_empty() {
        return Ok((date, "00:00", None));
    }
    let rest = rest.strip_prefix([' ', 'T', 't']).ok_or_else(|| problem(text))?;
    let end = rest.find(['+', '-', 'Z', 'z', ' ']).unwrap_or(rest.len());
    let (time, offset) = rest.split_at(end);
    let is_time = match time.len() {
        5 => has_form(time.as_bytes(), b"00:00"),
        8 => has_form(time.as_bytes(), b"00:00:00"),
        10.. => {
            has_form(&time.as_bytes()[..9], b"00:00:00.")
                && time.as_bytes()[9..].iter().all(u8::is_ascii_digit)
        }
        _ => false,
    };
    let offset = offset.trim_start();
    let is_offset = offset.is_empty()
        || offset.eq_ignore_ascii_case("z")
        || ["00", "0000", "00:00", "00:00:00"].iter().any(|form| {
            offset.starts_with(['+', '-']) && has_form(&offset.as_bytes()[1..], form.as_bytes())
        });
    if !is_time || !is_offset {
        return Err(problem(text));
    }
    Ok((date, time, (!offset.is_empty()).then_some(offset)))
}

fn problem(text: &str) -> &'static str {
    if text.ends_with("infinity") {
        "an infinite timestamp cannot be represented in JSON"
    } else if text.ends_with(" BC") {
        "RFC 3339 cannot represent timestamps before the year 1"
    } else if text.bytes().take_while(u8::is_ascii_digit).count() > 4 {
        "RFC 3339 cannot represent timestamps after the year 9999"
    } else {
        "expected a timestamp in the form 2026-01-02 03:04:05+00"
    }
}

/// Whether a text looks as the form, in which 0 stands for any digit.
fn has_form(text: &[u8], form: &[u8]) -> bool {
    text.len() == form.len()
        && text.iter().zip(form).all(|(found, wanted)| match wanted {
            b'0' => found.is_ascii_digit(),
            other => found == other,
        })
}

fn in_utc(date: &str, time: &str, offset: &str) -> Option<DateTime> {
    let local: DateTime = format!("{date}T{time}").parse().ok()?;
    let seconds = offset[1..]
        .split(':')
        .try_fold(0, |seconds, part| Some(seconds * 60 + part.parse::<i64>().ok()?))?;
    let seconds = if offset.starts_with('-') { seconds } else { -seconds };
    local.checked_add(SignedDuration::from_secs(seconds)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_as_in_rfc_3339() {
        for (text, wanted) in [
            ("2026-01-02 03:04:05.123456+00", "2026-01-02T03:04:05.123456Z"),
            ("2026-01-02 03:04:05+05:30", "2026-01-02T03:04:05+05:30"),
            ("2026-01-02 03:04:05-08", "2026-01-02T03:04:05-08:00"),
            ("2026-01-02T03:04:05+0100", "2026-01-02T03:04:05+01:00"),
            ("2026-01-02 03:04:05", "2026-01-02T03:04:05Z"),
            ("2026-01-02", "2026-01-02T00:00:00Z"),
            ("1890-01-01 00:00:00+00:53:28", "1889-12-31T23:06:32Z"),
        ] {
            let mut found = Vec::new();
            assert_eq!(date_time(text, &mut found), Ok(()), "{text}");
            assert_eq!(String::from_utf8(found).unwrap(), wanted);
        }
        for (text, wanted) in [
            ("infinity", "infinite timestamp"),
            ("-infinity", "infinite timestamp"),
            ("0044-03-15 12:00:00+00 BC", "year 1"),
            ("12026-01-02 00:00:00+00", "9999"),
            ("02.01.2026", "form"),
            ("2026-01-02 3:04", "form"),
        ] {
            let problem = date_time(text, &mut Vec::new()).unwrap_err();
            assert!(problem.contains(wanted), "{text}: {problem}");
        }
        assert!(check_date("0044-03-15 BC").unwrap_err().contains("year 1"));
    }
}
