//! The types of the columns of a CSV file. A look at the whole file decides them, so that one
//! column does not hold numbers and texts by turns: where one value is no number, all are texts.

use serde::{Deserialize, Serialize};

use super::cell;
use super::dates::{self, DateOrder};
use super::document::quoted;
use super::number::{self, DecimalSeparator};

/// How much of a value is shown.
const SHOWN_CHARS: usize = 32;

/// The type of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ColumnType {
    /// Any characters.
    Text,
    /// A number.
    Number,
    /// true or false.
    Boolean,
    /// An array, an object, or any other JSON.
    Json,
}

/// How the values of a column are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ColumnFormat {
    /// Each is what its own cell says, as exports write it.
    Cell,
    /// Like `Cell`, for a SQL column, whose JSON can have any keys.
    JsonCell,
    /// Texts.
    Text,
    /// Numbers.
    Number(DecimalSeparator),
    /// true or false.
    Boolean,
    /// Dates, which become ISO 8601.
    Date(DateOrder),
    /// JSON.
    Json,
    /// Ids of other documents, which are texts.
    Id,
    /// Not at all.
    Ignored,
}

impl ColumnFormat {
    /// The value of a cell as JSON, or nothing where it is missing. `is_text`: its quotes say that
    /// it is a text.
    pub(super) fn value(self, text: &str, is_text: bool) -> Result<Option<String>, String> {
        let wrong = |what| Err(format!("'{}' is {what}", shown(text)));
        match self {
            Self::JsonCell
                if text.starts_with(['[', '{']) && Self::Json.value(text, is_text).is_ok() =>
            {
                Ok(Some(text.to_owned()))
            }
            Self::Cell | Self::JsonCell => Ok(cell::read(text, is_text)),
            Self::Ignored => Ok(None),
            Self::Text | Self::Id if is_text => Ok(Some(quoted(text))),
            _ if text.is_empty() => Ok(None),
            _ if text == "null" => Ok(Some(text.to_owned())),
            Self::Id if text.starts_with('[') => {
                Ok(Some(ids(text).unwrap_or_else(|| quoted(text))))
            }
            Self::Text | Self::Id => Ok(Some(quoted(text))),
            Self::Number(decimal) => match number::read(plain(text), decimal) {
                Some(number) => Ok(Some(number.into_owned())),
                None => wrong("not a number"),
            },
            Self::Boolean => match any_boolean(text) {
                Some(json) => Ok(Some(json.to_owned())),
                None => wrong("neither true nor false"),
            },
            Self::Date(order) => match dates::read(text, order) {
                Some(date) => Ok(Some(quoted(&date))),
                None if dates::is_iso(text) => Ok(Some(quoted(text))),
                None => wrong("not a date"),
            },
            Self::Json => match serde_json::from_str::<serde::de::IgnoredAny>(text) {
                Ok(_) => Ok(Some(text.to_owned())),
                Err(_) => wrong("not JSON"),
            },
        }
    }
}

/// An array of ids, which are texts even where they look like numbers.
fn ids(text: &str) -> Option<String> {
    let items: Vec<&serde_json::value::RawValue> =
        serde_json::from_str(text).ok().filter(|_| cell::is_json(text))?;
    let items: Vec<String> = items
        .into_iter()
        .map(|item| match item.get() {
            json if json.starts_with('"') => json.to_owned(),
            json => quoted(json),
        })
        .collect();
    Some(format!("[{}]", items.join(",")))
}

/// A number without what says nothing: white space, a plus and zeros in front.
pub(super) fn plain(text: &str) -> &str {
    let text = text.trim();
    let text = text.strip_prefix('+').unwrap_or(text);
    let is_padded = |text: &str| {
        text.starts_with('0') && text.as_bytes().get(1).is_some_and(u8::is_ascii_digit)
    };
    let zeros = (0..text.len()).take_while(|at| is_padded(&text[*at..])).count();
    &text[zeros..]
}

/// Whether a number such as `3.000`, as an example shows it, may have a fraction that says nothing.
fn is_fraction_of_zeros(shown: &str) -> bool {
    shown.trim_end_matches(|c: char| !c.is_ascii_digit()).ends_with("000")
}

/// A boolean in one of the words of databases and spreadsheets.
fn any_boolean(text: &str) -> Option<&'static str> {
    let is = |words: [&str; 5]| words.iter().any(|word| text.eq_ignore_ascii_case(word));
    match text {
        _ if is(["t", "yes", "y", "on", "1"]) => Some("true"),
        _ if is(["f", "no", "n", "off", "0"]) => Some("false"),
        _ => boolean(text),
    }
}

fn boolean(text: &str) -> Option<&'static str> {
    match text {
        _ if text.eq_ignore_ascii_case("true") => Some("true"),
        _ if text.eq_ignore_ascii_case("false") => Some("false"),
        _ => None,
    }
}

/// Whether two digits stand behind the last mark.
fn has_two_decimals(text: &str) -> bool {
    text.rsplit_once(['.', ',']).is_some_and(|(_, decimals)| {
        decimals.len() == 2 && decimals.bytes().all(|byte| byte.is_ascii_digit())
    })
}

pub(super) fn shown(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// A value, and the line of its row.
#[derive(Clone, Debug)]
pub(super) struct SampleValue {
    pub(super) line: u64,
    pub(super) text: String,
}

/// The values of a column, as far as its type follows from them.
#[derive(Clone, Debug, Default)]
pub(super) struct ColumnStatistics {
    /// How many there are.
    count: u64,
    /// Those that are numbers with a decimal point, and with a decimal comma: most are both.
    points: u64,
    commas: u64,
    booleans: u64,
    structures: u64,
    /// Those that are dates, in each order of [`DateOrder::ALL`], and the first of them.
    dates: [u64; 2],
    date: Option<String>,
    /// The first date whose year has two digits.
    short_date: Option<String>,
    /// Numbers in quotes that CSV does not need.
    quoted_numbers: u64,
    /// Those with two decimals, as sums of money have.
    amounts: u64,
    /// The first one that is not the same number with a decimal point as with a decimal comma.
    marked: Option<SampleValue>,
    /// The first one that is no number at all.
    other: Option<SampleValue>,
    /// How many are no numbers.
    others: u64,
    /// Those that are numbers but for a sign of a currency or of percent.
    with_units: u64,
    /// The first one of which characters get lost as a number with a decimal point, and what is
    /// left; and with a comma.
    shortened: [Option<(String, String)>; 2],
    /// The last one, as long as all are whole numbers and each is larger than the one before.
    last: Option<i64>,
    disordered: bool,
}

/// Number format detected in the whole file.
#[derive(Clone, Copy, Debug)]
pub(super) struct NumberFormat {
    /// From `--decimal`, or from columns with only one possible reading.
    pub(super) decimal: Option<DecimalSeparator>,
    pub(super) separator: u8,
    /// Quotes around a number say that it is a text.
    pub(super) quotes_tell: bool,
}

impl ColumnStatistics {
    /// Looks at a cell. True if it may be a number.
    pub(super) fn add(
        &mut self,
        line: u64,
        text: &str,
        needs_quotes: bool,
        is_quoted: bool,
    ) -> bool {
        if text.is_empty() || (text == "null" && !is_quoted) {
            return false;
        }
        self.count += 1;
        self.order(text);
        if text.starts_with(['[', '{']) && cell::is_json(text) {
            self.structures += 1;
        }
        self.booleans += u64::from(boolean(text).is_some());
        for (count, order) in self.dates.iter_mut().zip(DateOrder::ALL) {
            if dates::read(text, order).is_some() {
                *count += 1;
                self.date.get_or_insert_with(|| shown(text));
                if dates::has_short_year(text) {
                    self.short_date.get_or_insert_with(|| shown(text));
                }
            }
        }
        let (point, comma) = (
            number::read(text, DecimalSeparator::Point),
            number::read(text, DecimalSeparator::Comma),
        );
        self.points += u64::from(point.is_some());
        self.commas += u64::from(comma.is_some());
        let example = || Some(SampleValue { line, text: shown(text) });
        match (&point, &comma) {
            (None, None) if self.other.is_none() => self.other = example(),
            (point, comma) if point != comma && self.marked.is_none() => self.marked = example(),
            _ => {}
        }
        let is_number = point.is_some() || comma.is_some();
        self.amounts += u64::from(is_number && has_two_decimals(text));
        self.others += u64::from(!is_number);
        self.with_units += u64::from(!is_number && has_unit(text));
        self.quoted_numbers += u64::from(is_number && is_quoted && !needs_quotes);
        for (kept, number) in self.shortened.iter_mut().zip([point, comma]) {
            if let Some(number) = number.filter(|_| kept.is_none()) {
                *kept = number::shortened(&number).map(|stored| (shown(text), stored));
            }
        }
        is_number
    }

    fn order(&mut self, text: &str) {
        if self.disordered {
            return;
        }
        let number = text.parse().ok().filter(|number| self.last.is_none_or(|last| last < *number));
        self.disordered |= number.is_none();
        self.last = number;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Whether all values are dates in this order.
    pub(super) fn are_dates(&self, order: DateOrder) -> bool {
        let at = usize::from(order == DateOrder::MonthFirst);
        self.count > 0 && self.dates[at] == self.count
    }

    /// Note for the user about dates that stay as they are written.
    pub(super) fn note_of_dates(&self, name: &str) -> Option<String> {
        let options = match DateOrder::ALL.map(|order| self.are_dates(order)) {
            [true, true] => "--dates day-first or --dates month-first",
            [true, false] => "--dates day-first",
            [false, true] => "--dates month-first",
            [false, false] => return None,
        };
        let date = self.date.as_ref()?;
        Some(format!(
            "{name}: dates such as {date} are stored unchanged; use {options} to \
             convert them to ISO 8601, which sorts chronologically"
        ))
    }

    /// Note for the user about the century of dates that become ISO 8601.
    pub(super) fn note_of_centuries(&self, name: &str, order: DateOrder) -> Option<String> {
        let date = self.short_date.as_ref()?;
        let stored = dates::read(date, order)?;
        Some(format!(
            "{name}: {date} becomes {stored}; use --type {name}=text to keep it unchanged"
        ))
    }

    /// Note for the user about dates that were to become ISO 8601 in this order, and do not.
    pub(super) fn note_of_kept_dates(&self, name: &str, order: DateOrder) -> Option<String> {
        let date = self.date.as_ref().filter(|_| !self.are_dates(order))?;
        Some(format!(
            "{name}: dates such as {date} are stored unchanged, because not every value \
             is a date in the order given by --dates"
        ))
    }

    /// Whether these may be the numbers of the rows.
    pub(super) fn are_row_numbers(&self) -> bool {
        !self.disordered
    }

    /// The decimal mark, where these are numbers with one mark only.
    pub(super) fn decimal(&self) -> Option<DecimalSeparator> {
        match (self.count == self.points, self.count == self.commas) {
            (true, false) => Some(DecimalSeparator::Point),
            (false, true) => Some(DecimalSeparator::Comma),
            _ => None,
        }
    }

    /// The decimal mark of a column that holds numbers by its schema, also if some values are none.
    /// Otherwise the value that may be one number or another.
    pub(super) fn decimal_of_numbers(
        &self,
        context: NumberFormat,
        is_integer: bool,
    ) -> Result<DecimalSeparator, &SampleValue> {
        let numbers = self.count - self.others;
        match (self.points == numbers, self.commas == numbers, context.decimal, &self.marked) {
            (true, false, ..) => Ok(DecimalSeparator::Point),
            (false, true, ..) => Ok(DecimalSeparator::Comma),
            (_, _, Some(decimal), _) => Ok(decimal),
            // The mark in a whole number groups its digits, unless it can be a fraction of zeros.
            (true, true, None, Some(example))
                if is_integer && !is_fraction_of_zeros(&example.text) =>
            {
                match example.text.contains(',') {
                    true => Ok(DecimalSeparator::Point),
                    false => Ok(DecimalSeparator::Comma),
                }
            }
            (true, true, None, Some(example))
                if context.separator == b';' || example.text.contains(',') =>
            {
                Err(example)
            }
            _ if self.commas > self.points => Ok(DecimalSeparator::Comma),
            _ => Ok(DecimalSeparator::Point),
        }
    }

    /// How the column is to be read. Otherwise the value that may be one number or another.
    pub(super) fn reading(&self, context: NumberFormat) -> Result<ColumnFormat, &SampleValue> {
        let all = |count| count == self.count && self.count > 0;
        if all(self.booleans) {
            return Ok(ColumnFormat::Boolean);
        }
        if all(self.structures) {
            return Ok(ColumnFormat::Json);
        }
        // Programs that quote texts only do so with codes and versions, and some with money.
        if self.has_telling_quotes(context) && !all(self.amounts) {
            return Ok(ColumnFormat::Text);
        }
        let decimal = match (all(self.points), all(self.commas), context.decimal, &self.marked) {
            (false, false, ..) => return Ok(ColumnFormat::Text),
            (true, true, _, None) => DecimalSeparator::Point,
            (true, _, Some(DecimalSeparator::Point), _) => DecimalSeparator::Point,
            (_, true, Some(DecimalSeparator::Comma), _) => DecimalSeparator::Comma,
            // Numbers, but not written as this file writes them.
            (.., Some(_), _) => return Ok(ColumnFormat::Text),
            (true, false, None, _) => DecimalSeparator::Point,
            // Between commas, 1,234 stands in quotes and may as well be a list.
            (false, true, None, _) if context.separator == b',' => return Ok(ColumnFormat::Text),
            (false, true, None, _) => DecimalSeparator::Comma,
            (true, true, None, Some(example)) => {
                match (context.separator, example.text.contains(',')) {
                    (b',', true) => return Ok(ColumnFormat::Text),
                    (b';', _) | (_, true) => return Err(example),
                    _ => DecimalSeparator::Point,
                }
            }
        };
        Ok(ColumnFormat::Number(decimal))
    }

    /// Whether numbers stand in quotes, in a file that has others without.
    fn has_telling_quotes(&self, context: NumberFormat) -> bool {
        context.quotes_tell && self.quoted_numbers > 0
    }

    /// Note for the user about a column with this reading.
    pub(super) fn note(
        &self,
        name: &str,
        reading: ColumnFormat,
        context: NumberFormat,
    ) -> Option<String> {
        match (reading, &self.other) {
            (ColumnFormat::Number(decimal), _) => {
                let (text, stored) =
                    self.shortened[usize::from(decimal == DecimalSeparator::Comma)].as_ref()?;
                Some(format!(
                    "{name}: {text} becomes the number {stored}; use --type {name}=text \
                     to keep it unchanged"
                ))
            }
            (ColumnFormat::Text, Some(SampleValue { text, .. }))
                if self.with_units == self.count =>
            {
                Some(format!(
                    "{name}: {text} is stored as a string; remove the symbol from the \
                     values to import them as numbers"
                ))
            }
            (ColumnFormat::Text, Some(other)) if self.are_numbers_but_for(other) => {
                let SampleValue { line, text } = other;
                Some(format!(
                    "{name}: all values are stored as strings, because '{text}' on line \
                     {line} is not a number"
                ))
            }
            (ColumnFormat::Text, None)
                if self.has_telling_quotes(context) && self.amounts < self.count =>
            {
                Some(format!(
                    "{name}: all values are stored as strings, because the numbers are \
                     quoted; use --type {name}=number to convert them"
                ))
            }
            (ColumnFormat::Text, None) => {
                let text = &self.marked.as_ref()?.text;
                Some(format!(
                    "{name}: all values are stored as strings; if {text} is a number, \
                     use --decimal comma or --decimal point"
                ))
            }
            _ => None,
        }
    }

    /// Note for the user about the ids.
    pub(super) fn note_of_ids(&self) -> Option<String> {
        let (text, stored) = self.shortened[0].as_ref().filter(|_| self.points == self.count)?;
        Some(format!(
            "id: IDs are strings, so {text} stays {text} and is not converted to {stored}"
        ))
    }

    /// Whether most are numbers and this one does not look like a code beside them, such as 007 or
    /// 3A7.
    fn are_numbers_but_for(&self, other: &SampleValue) -> bool {
        let is_code = other.text.contains(|c: char| c.is_ascii_digit())
            && other.text.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_'));
        self.points.max(self.commas) * 2 > self.count && !is_code
    }
}

/// Whether a text is a number beside a sign of a currency or of percent.
fn has_unit(text: &str) -> bool {
    let number = text.trim_matches(|c| matches!(c, '$' | '€' | '£' | '¥' | '%' | ' ' | '\u{a0}'));
    number.len() < text.len()
        && [DecimalSeparator::Point, DecimalSeparator::Comma]
            .into_iter()
            .any(|decimal| number::read(number, decimal).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The reading of a column, or the value that stands against it, and what is said of it.
    #[track_caller]
    fn check(
        separator: u8,
        decimal: Option<DecimalSeparator>,
        cells: &[&str],
        expected: Result<ColumnFormat, &str>,
        note: &str,
    ) {
        let mut values = ColumnStatistics::default();
        for (line, cell) in (2..).zip(cells) {
            let bare = cell.strip_prefix('"').and_then(|cell| cell.strip_suffix('"'));
            let text = bare.unwrap_or(cell);
            values.add(line, text, text.as_bytes().contains(&separator), bare.is_some());
        }
        let context = NumberFormat { decimal, separator, quotes_tell: true };
        let reading = values.reading(context).map_err(|example| example.text.as_str());
        assert_eq!(reading, expected, "{cells:?}");
        let said =
            reading.ok().and_then(|reading| values.note("c", reading, context)).unwrap_or_default();
        assert!(said.contains(note) && said.is_empty() == note.is_empty(), "{cells:?}: {said}");
    }

    const POINT: ColumnFormat = ColumnFormat::Number(DecimalSeparator::Point);
    const COMMA: ColumnFormat = ColumnFormat::Number(DecimalSeparator::Comma);

    #[test]
    fn column_type_is_inferred_from_all_values() {
        check(b',', None, &["1", "", "null", "2.5"], Ok(POINT), "");
        check(b',', None, &["90210", "02134"], Ok(ColumnFormat::Text), "");
        check(b',', None, &["3A7", "12E5", "7E2"], Ok(ColumnFormat::Text), "");
        check(
            b',',
            None,
            &["12E5", "7E2"],
            Ok(POINT),
            "12E5 becomes the number 1200000; use --type c=text",
        );
        check(
            b',',
            None,
            &["3.9", "3.10"],
            Ok(POINT),
            "3.10 becomes the number 3.1; use --type c=text",
        );
        check(b',', None, &["1", "2", "n/a"], Ok(ColumnFormat::Text), "'n/a' on line 4");
        check(b',', None, &["1", "2", "about 3"], Ok(ColumnFormat::Text), "'about 3' on line 4");
        check(b',', None, &["$1.5", "$2"], Ok(ColumnFormat::Text), "$1.5 is stored as a string");
        check(b',', None, &["1", "\"2\""], Ok(ColumnFormat::Text), "--type c=number");
        check(b',', None, &["\"99.95\"", "\"1,234.50\""], Ok(POINT), "1,234.50 becomes");
        check(b';', None, &["\"12,50\"", "\"0,05\""], Ok(COMMA), "12,50 becomes");
        check(b';', None, &["\"1.234\""], Ok(ColumnFormat::Text), "--type c=number");
        check(b',', None, &["\"3.9\"", "\"3.10\""], Ok(ColumnFormat::Text), "--type c=number");
        check(b';', None, &["\"12.345.678\""], Ok(ColumnFormat::Text), "--type c=number");
        check(b',', None, &[".10", "2.5"], Ok(POINT), ".10 becomes");
        check(b',', None, &["true", "FALSE"], Ok(ColumnFormat::Boolean), "");
        check(b',', None, &["true", "1"], Ok(ColumnFormat::Text), "");
        check(b',', None, &["[1]", "{}"], Ok(ColumnFormat::Json), "");
        check(b',', None, &["[1]", "x"], Ok(ColumnFormat::Text), "");
        check(b',', None, &["", ""], Ok(ColumnFormat::Text), "");
    }

    #[test]
    fn decimal_separator_is_inferred() {
        check(b';', None, &["3,5", "4"], Ok(COMMA), "");
        check(b';', None, &["3.5", "4"], Ok(POINT), "");
        check(b';', None, &["3.5", "3,5"], Ok(ColumnFormat::Text), "if 3.5 is a number");
        check(b';', None, &["1.234"], Err("1.234"), "");
        check(b';', Some(DecimalSeparator::Comma), &["1.230"], Ok(COMMA), "");
        check(b';', None, &["3,50"], Ok(COMMA), "3,50 becomes the number 3.5;");
        check(
            b';',
            Some(DecimalSeparator::Comma),
            &["3.9"],
            Ok(ColumnFormat::Text),
            "if 3.9 is a number",
        );
        check(b'\t', None, &["1,234"], Err("1,234"), "");
        check(b'\t', None, &["1.234"], Ok(POINT), "");
        check(b',', None, &["3.5", "\"1,250.75\""], Ok(POINT), "");
        check(b',', None, &["\"3,5\""], Ok(ColumnFormat::Text), "--decimal comma");
        check(b',', None, &["950", "\"1,250\""], Ok(ColumnFormat::Text), "--decimal");
        check(b',', Some(DecimalSeparator::Point), &["950", "\"1,250\""], Ok(POINT), "");
    }

    #[test]
    fn values_are_converted_to_the_column_type() {
        for (reading, cell, expected) in [
            (POINT, "1.50", Ok(Some("1.50"))),
            (COMMA, "1.234,5", Ok(Some("1234.5"))),
            (POINT, " +0070", Ok(Some("70"))),
            (POINT, "00.5", Ok(Some("0.5"))),
            (POINT, "x", Err("'x' is not a number")),
            (POINT, "", Ok(None)),
            (POINT, "null", Ok(Some("null"))),
            (ColumnFormat::Text, "7", Ok(Some("\"7\""))),
            (ColumnFormat::Boolean, "TRUE", Ok(Some("true"))),
            (ColumnFormat::Boolean, "T", Ok(Some("true"))),
            (ColumnFormat::Boolean, "0", Ok(Some("false"))),
            (ColumnFormat::Boolean, "2", Err("'2' is neither true nor false")),
            (ColumnFormat::Json, "[1]", Ok(Some("[1]"))),
            (ColumnFormat::Json, "[1", Err("'[1' is not JSON")),
            (ColumnFormat::Id, "7", Ok(Some("\"7\""))),
            (ColumnFormat::Id, "[7,\"a\"]", Ok(Some("[\"7\",\"a\"]"))),
            (ColumnFormat::Ignored, "7", Ok(None)),
        ] {
            let value = reading.value(cell, false);
            assert_eq!(
                value.as_ref().map(Option::as_deref).map_err(String::as_str),
                expected,
                "{reading:?} {cell}"
            );
        }
        assert_eq!(ColumnFormat::Text.value("", true).unwrap().unwrap(), "\"\"");
    }
}
