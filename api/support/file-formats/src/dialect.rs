//! How a CSV file is written: what separates its values, and on which line its columns' names are.
//! The beginning of the file shows that; where it may be read in two ways, an option has to say it.

use super::number::{self, DecimalSeparator};
use super::rows::{CsvReader, CsvRow};
use super::{FileFormatError, FilePosition};

/// How much of a file is looked at.
pub(super) const SAMPLE_BYTES: usize = 1 << 18;
/// How many rows of that.
const ROWS_MAX: usize = 1_000;
/// Supported separators, the most frequent one first.
pub(super) const SEPARATORS: [(u8, &str); 4] =
    [(b',', "comma"), (b';', "semicolon"), (b'\t', "tab"), (b'|', "pipe")];

/// How a file is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct CsvDialect {
    pub(super) separator: u8,
    /// Where the row of names is, or blank lines before it.
    pub(super) names: FilePosition,
}

/// Options given by the user.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct DialectOptions {
    pub(super) separator: Option<u8>,
    pub(super) skip_lines: Option<u64>,
}

/// The sample as rows with one of the separators.
struct SeparatorCandidate {
    separator: u8,
    name: &'static str,
    rows: Vec<CsvRow>,
    /// How many values most rows have.
    width: usize,
    /// The first row with that many.
    first: usize,
    /// Rows behind it that have another number.
    ragged: usize,
    /// That first row as it is written.
    names_line: Vec<u8>,
}

/// Finds out how a file is written that begins with this sample. `is_whole`: there is no more of
/// it.
pub(super) fn detect(
    sample: &[u8],
    is_whole: bool,
    asked: DialectOptions,
) -> Result<CsvDialect, FileFormatError> {
    let (declared, start) = match asked.skip_lines {
        Some(lines) => (None, behind_lines(sample, lines)),
        None => declared_separator(sample),
    };
    let rest = &sample[usize::try_from(start.offset).unwrap_or_default().min(sample.len())..];
    let read = |(separator, name)| SeparatorCandidate::new(rest, &start, is_whole, separator, name);
    let candidate = match asked.separator.or(declared) {
        Some(separator) => read((separator, "separator")),
        None => choose(SEPARATORS.into_iter().map(read).collect())?,
    };
    let names =
        match candidate.rows.get(if asked.skip_lines.is_some() { 0 } else { candidate.names()? }) {
            Some(row) => FilePosition { offset: row.start, line: row.line },
            None => start,
        };
    Ok(CsvDialect { separator: candidate.separator, names })
}

/// The separator that a first line `sep=;` tells spreadsheets, and where the table begins.
fn declared_separator(sample: &[u8]) -> (Option<u8>, FilePosition) {
    let end = sample.iter().position(|byte| matches!(byte, b'\r' | b'\n')).unwrap_or(sample.len());
    let line = sample[..end].trim_ascii_start();
    let line = line.strip_prefix(b"\"").and_then(|line| line.strip_suffix(b"\"")).unwrap_or(line);
    match line {
        [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator] => {
            (Some(*separator), behind_lines(sample, 1))
        }
        _ => (None, FilePosition::START),
    }
}

/// The place behind this many lines.
pub(super) fn behind_lines(sample: &[u8], lines: u64) -> FilePosition {
    let mut at = FilePosition::START;
    let mut bytes = sample.iter().copied().enumerate().peekable();
    while at.line <= lines {
        let Some((place, byte)) = bytes.next() else { break };
        if byte == b'\n' || (byte == b'\r' && bytes.peek().is_none_or(|(_, next)| *next != b'\n')) {
            at = FilePosition { offset: place as u64 + 1, line: at.line + 1 };
        }
    }
    at
}

impl SeparatorCandidate {
    fn new(
        sample: &[u8],
        start: &FilePosition,
        is_whole: bool,
        separator: u8,
        name: &'static str,
    ) -> Self {
        let mut source = CsvReader::new(sample, start.clone(), separator);
        let mut rows = Vec::new();
        while let Ok(Some(row)) = source.next() {
            rows.push(row);
            if rows.len() == ROWS_MAX {
                break;
            }
        }
        // The last row may end in the middle.
        if !is_whole && rows.len() > 1 && rows.len() < ROWS_MAX {
            rows.pop();
        }
        let names_count = rows.first().map_or(0, |row| row.fields.len());
        let widths: Vec<usize> = rows.iter().map(|row| width(row, names_count)).collect();
        let frequency = |width: usize| {
            (width > 1, widths.iter().filter(|other| **other == width).count(), width)
        };
        let most = widths.iter().copied().max_by_key(|width| frequency(*width)).unwrap_or_default();
        let first = widths.iter().position(|width| *width == most).unwrap_or_default();
        let ragged = widths[first..].iter().filter(|width| **width != most).count();
        let names_line = rows.get(first).map(|row: &CsvRow| {
            let line = &sample[usize::try_from(row.start - start.offset).unwrap_or_default()..];
            line.split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default().to_vec()
        });
        Self {
            separator,
            name,
            rows,
            width: most,
            first,
            ragged,
            names_line: names_line.unwrap_or_default(),
        }
    }

    /// Whether all rows behind what may be a title have the same number of values, which are
    /// several.
    fn fits(&self) -> bool {
        self.width > 1 && self.ragged == 0
    }

    /// Whether a space follows each separator between the names, as it follows a comma in a text.
    fn is_prose(&self) -> bool {
        let mut rest = self.names_line.split(|byte| *byte == self.separator).skip(1);
        rest.all(|name| name.starts_with(b" "))
    }

    /// Which row has the names.
    fn names(&self) -> Result<usize, FileFormatError> {
        let first = if self.fits() { self.first } else { 0 };
        // Spreadsheets fill a title up with empty cells.
        let titles =
            self.rows[first.min(self.rows.len())..].iter().take_while(|row| is_title(row)).count();
        if titles > 0 && self.width > 2 && self.are_names(first + titles) {
            return Ok(first + titles);
        }
        if first == 0 || self.are_names(first) {
            return Ok(first);
        }
        let (top, row) = (&self.rows[0], &self.rows[first]);
        Err(FileFormatError::new(
            format!(
                "cannot determine whether the header row is on line {} or line {}",
                top.line, row.line
            ),
            format!(
                "line {} has {}, but line {} and later lines have {}; use --skip-lines \
                 {} if a title precedes the header row",
                top.line,
                values(top.fields.len()),
                row.line,
                values(self.width),
                row.line - 1
            ),
        ))
    }

    /// Whether a row behind others can only be the names: none looks like a value, and the rows
    /// below it do, or a blank line or a mark of comments stands between it and what is above.
    fn are_names(&self, place: usize) -> bool {
        let Some(row) = self.rows.get(place) else { return false };
        let texts: Vec<&[u8]> = row.fields.iter().map(|field| field.bytes.as_slice()).collect();
        let all_names = texts.iter().all(|text| !text.is_empty() && !is_value(text));
        let distinct = texts.iter().enumerate().all(|(place, text)| !texts[..place].contains(text));
        let above = &self.rows[place - 1];
        let is_apart = row.line > above.line + 1 || above.fields[0].bytes.starts_with(b"#");
        let below = self.rows[place + 1..]
            .iter()
            .any(|row| row.fields.iter().any(|field| is_value(&field.bytes)));
        all_names && distinct && (is_apart || below)
    }
}

/// How many values a row has. Empty ones behind those that have names do not count.
fn width(row: &CsvRow, names: usize) -> usize {
    let is_filled_up =
        names > 1 && row.fields.iter().skip(names).all(|field| field.bytes.is_empty());
    if is_filled_up { row.fields.len().min(names) } else { row.fields.len() }
}

fn values(count: usize) -> String {
    if count == 1 { "one value".to_owned() } else { format!("{count} values") }
}

fn is_title(row: &CsvRow) -> bool {
    let mut fields = row.fields.iter();
    fields.next().is_some_and(|field| !field.bytes.is_empty())
        && fields.all(|field| field.bytes.is_empty())
}

/// Whether a text is a number, a date or the like, and hardly a name.
fn is_value(text: &[u8]) -> bool {
    let Ok(text) = std::str::from_utf8(text) else { return false };
    let is_date = text.len() >= 8
        && text.starts_with(|c: char| c.is_ascii_digit())
        && text.contains(['-', '/', '.', ':']);
    is_date
        || [DecimalSeparator::Point, DecimalSeparator::Comma]
            .into_iter()
            .any(|decimal| number::read(text, decimal).is_some())
}

/// The candidate that makes a table of the file.
fn choose(mut candidates: Vec<SeparatorCandidate>) -> Result<SeparatorCandidate, FileFormatError> {
    let is_export = candidates[0]
        .rows
        .first()
        .is_some_and(|row| row.fields.iter().any(|f| f.bytes == b"_revision"));
    if is_export {
        return Ok(candidates.swap_remove(0));
    }
    // Where all rows have as many values as the first, what separates them is clear.
    let first = |candidate: &SeparatorCandidate| candidate.fits() && candidate.first == 0;
    for is_good in [&first as &dyn Fn(&SeparatorCandidate) -> bool, &SeparatorCandidate::fits] {
        let mut good: Vec<usize> =
            (0..candidates.len()).filter(|place| is_good(&candidates[*place])).collect();
        if good.len() > 1 {
            good.retain(|place| !candidates[*place].is_prose());
        }
        match *good {
            [] => {}
            [one] => return Ok(candidates.swap_remove(one)),
            [one, other, ..] => return Err(unclear(&candidates[one], &candidates[other])),
        }
    }
    // Some rows are wrong: the names tell.
    let named = |candidate: &SeparatorCandidate| {
        candidate.rows.first().is_some_and(|row| row.fields.len() > 1)
    };
    let good: Vec<usize> =
        (0..candidates.len()).filter(|place| named(&candidates[*place])).collect();
    match *good {
        [] => Ok(candidates.swap_remove(0)),
        [one] => Ok(candidates.swap_remove(one)),
        [one, other, ..] => Err(unclear(&candidates[one], &candidates[other])),
    }
}

fn unclear(one: &SeparatorCandidate, other: &SeparatorCandidate) -> FileFormatError {
    FileFormatError::new(
        "cannot determine the separator of the CSV file",
        format!(
            "both {} and {} split the rows into several values; use --separator {} or {}",
            one.name, other.name, one.name, other.name
        ),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The separator and the line of the names, or why they are not clear.
    fn check_asked(text: &str, asked: DialectOptions) -> String {
        match detect(text.as_bytes(), true, asked) {
            Ok(CsvDialect { separator, names }) => {
                format!("{}{}", char::from(separator), names.line)
            }
            Err(unusable) => unusable.to_string(),
        }
    }

    fn check(text: &str) -> String {
        check_asked(text, DialectOptions::default())
    }

    #[test]
    fn csv_separator_is_detected() {
        for (text, expected) in [
            ("a,b\n1,2\n", ",1"),
            ("a\n1\n2\n", ",1"),
            ("id;name;price\n1;Ann;3,50\n2;Bob;4,00\n", ";1"),
            ("id\tname\n1\tSmith, John\n", "\t1"),
            ("id\tlast, first\n1\tSmith, John\n", "\t1"),
            ("id|name\n1|Ann\n", "|1"),
            ("a, b\n1, 2\n", ",1"),
            ("a,b\n1,2\n3\n4,5,6\n7,8\n", ",1"),
            ("a;b\n1;2\n3\n", ";1"),
            ("a,b\n1,2,\n3,4,\n", ",1"),
            ("\"a;b\",c\n\"1;2\",3\n", ",1"),
            ("sep=;\na,b;c\n1,2;3\n", ";2"),
            ("id,a;b,_revision\nx,1;2,3\n", ",1"),
            ("text\nhello, world\nbye\n", ",1"),
            ("", ",1"),
        ] {
            assert_eq!(check(text), expected, "{text:?}");
        }
        let unclear = check("a;b,c\n1;2,3\n");
        assert!(unclear.contains("--separator comma or semicolon"), "{unclear}");
        let asked = DialectOptions { separator: Some(b','), skip_lines: None };
        assert_eq!(check_asked("a;b,c\n1;2,3\n", asked), ",1");
    }

    #[test]
    fn csv_title_lines_are_detected() {
        for (text, expected) in [
            ("Sales 2024\n\nid,name\n1,Ann\n", ",3"),
            ("Sales 2024\r\rid;name\r1;Ann\r", ";3"),
            ("Sales 2024\nid,name\n1,Ann\n", ",2"),
            ("Sales 2024,,\n,,\nid,name,n\nx,Ann,1\n", ",3"),
            ("# Exported: today\n# Source: a, b, c\nid,name\nx,Ann\n", ",3"),
            ("id,,\nx,Ann,1\n", ",1"),
            ("a,,b\n1,2,3\n", ",1"),
        ] {
            assert_eq!(check(text), expected, "{text:?}");
        }
        for text in ["name\nann,lee\nbob,kay\n", "x,y\n1,3,4\n2,5,6\n"] {
            assert!(check(text).contains("--skip-lines 1"), "{text:?}: {}", check(text));
        }
        let asked = DialectOptions { separator: None, skip_lines: Some(2) };
        assert_eq!(check_asked("x\r\ny,z\r\na,b\r\n1,2\r\n", asked), ",3");
    }
}
