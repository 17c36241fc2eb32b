//! The types of the extension `ltree`: a path of labels such as `europe.italy.rome`, and `lquery`,
//! a pattern for paths such as `europe.*.r*`.

use std::fmt;

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::{SqlType, SqlValue, StructuredType};

/// The maximum number of labels in a path, and of items in a pattern, as in PostgreSQL.
const LABELS_MAX: usize = 65_535;
/// The maximum length of a label, as in PostgreSQL.
const LABEL_CHARS_MAX: usize = 1_000;
/// The estimated bytes of memory that a parsed pattern takes per byte of input.
pub(crate) const PATTERN_EXPANSION: usize = 64;

impl SqlType {
    pub(crate) const LTREE: Self = Self::Structured(StructuredType::LabelPath);
    pub(crate) const LQUERY: Self = Self::Structured(StructuredType::LabelPattern);
}

fn report_syntax_error(kind: StructuredType) -> SqlError {
    error!(sqlstate::SYNTAX_ERROR, "{} syntax error", kind.name())
}

fn check_label(label: &str, kind: StructuredType) -> SqlResult<()> {
    let is_allowed = |it: char| it.is_alphanumeric() || it == '_' || it == '-';
    if label.is_empty() || !label.chars().all(is_allowed) {
        return Err(report_syntax_error(kind));
    }
    if label.chars().count() > LABEL_CHARS_MAX {
        bail!(sqlstate::NAME_TOO_LONG, "label string is too long");
    }
    Ok(())
}

fn check_label_count(count: usize) -> SqlResult<()> {
    if count > LABELS_MAX {
        bail!(
            sqlstate::PROGRAM_LIMIT_EXCEEDED,
            "number of labels ({count}) exceeds the maximum allowed ({LABELS_MAX})"
        );
    }
    Ok(())
}

/// The labels of a path. The empty path has none.
pub(crate) fn split_labels(path: &str) -> impl Iterator<Item = &str> {
    path.split_terminator('.')
}

/// The `ltree` for `path`, whose labels are valid.
pub(crate) fn build_path(path: String) -> SqlResult<SqlValue> {
    check_label_count(split_labels(&path).count())?;
    // Paths sort label by label, so the separator must sort before every character.
    let key: Vec<u8> = path.bytes().map(|byte| if byte == b'.' { 0 } else { byte }).collect();
    Ok(StructuredType::LabelPath.build(path, vec![SqlValue::Bytes(key.into())]))
}

pub(crate) fn parse_path(text: &str) -> SqlResult<SqlValue> {
    if !text.is_empty() {
        for label in text.split('.') {
            check_label(label, StructuredType::LabelPath)?;
        }
    }
    build_path(text.to_owned())
}

pub(crate) fn parse_pattern_value(text: &str) -> SqlResult<SqlValue> {
    let items: Vec<String> = parse_pattern(text)?.iter().map(ToString::to_string).collect();
    let printed = items.join(".");
    let parts = vec![SqlValue::Bytes(printed.as_bytes().into())];
    Ok(StructuredType::LabelPattern.build(printed, parts))
}

pub(crate) fn parse_pattern(text: &str) -> SqlResult<Vec<PatternItem<'_>>> {
    check_label_count(text.split('.').count())?;
    text.split('.').map(PatternItem::parse).collect()
}

/// One alternative of a [`PatternItem`]: a label with its modifiers.
struct LabelTest<'t> {
    label: &'t str,
    /// `%`: each word between underscores must match some word of the label.
    matches_words: bool,
    /// `@`.
    ignores_case: bool,
    /// `*`.
    is_prefix: bool,
}

impl<'t> LabelTest<'t> {
    fn parse(text: &'t str) -> SqlResult<Self> {
        let label = text.trim_end_matches(['%', '@', '*']);
        check_label(label, StructuredType::LabelPattern)?;
        Ok(Self {
            label,
            matches_words: text.contains('%'),
            ignores_case: text.contains('@'),
            is_prefix: text.contains('*'),
        })
    }

    fn accepts(&self, label: &str) -> bool {
        if !self.matches_words {
            return self.accepts_word(self.label, label);
        }
        let mut wanted_words = self.label.split('_').filter(|word| !word.is_empty());
        wanted_words.all(|wanted| label.split('_').any(|word| self.accepts_word(wanted, word)))
    }

    fn accepts_word(&self, wanted: &str, word: &str) -> bool {
        if !self.ignores_case {
            return if self.is_prefix { word.starts_with(wanted) } else { word == wanted };
        }
        let mut rest = word.chars().flat_map(char::to_lowercase);
        let is_start =
            wanted.chars().flat_map(char::to_lowercase).all(|it| rest.next() == Some(it));
        is_start && (self.is_prefix || rest.next().is_none())
    }
}

/// The part of an `lquery` between two dots, such as `*{2}` or `!a|b*`.
pub(crate) struct PatternItem<'t> {
    /// The alternatives. `*` has none, and accepts every label.
    tests: Vec<LabelTest<'t>>,
    /// `!`: it accepts the labels that no alternative accepts.
    is_negated: bool,
    /// The least and the greatest number of labels that it matches, if it has a quantifier.
    counts: Option<(usize, usize)>,
}

/// Reads a bound of a quantifier, which is `default` if it is omitted.
fn parse_count(text: &str, default: usize) -> SqlResult<usize> {
    if text.is_empty() {
        return Ok(default);
    }
    if !text.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(report_syntax_error(StructuredType::LabelPattern));
    }
    let count = text.parse::<usize>().unwrap_or(usize::MAX);
    check_label_count(count)?;
    Ok(count)
}

/// Reads what follows the `{` of a quantifier.
fn parse_quantifier(text: &str) -> SqlResult<(usize, usize)> {
    let Some(bounds) = text.strip_suffix('}').filter(|it| !it.is_empty()) else {
        return Err(report_syntax_error(StructuredType::LabelPattern));
    };
    let (low, high) = bounds.split_once(',').unwrap_or((bounds, bounds));
    let count_min = parse_count(low, 0)?;
    let count_max = parse_count(high, LABELS_MAX)?;
    if count_min > count_max {
        return Err(report_syntax_error(StructuredType::LabelPattern));
    }
    Ok((count_min, count_max))
}

impl<'t> PatternItem<'t> {
    fn parse(text: &'t str) -> SqlResult<Self> {
        let (body, counts) = match text.split_once('{') {
            Some((body, quantifier)) => (body, Some(parse_quantifier(quantifier)?)),
            None => (text, None),
        };
        let mut tests = Vec::new();
        if body != "*" {
            for alternative in body.strip_prefix('!').unwrap_or(body).split('|') {
                tests.push(LabelTest::parse(alternative)?);
            }
        }
        Ok(Self { tests, is_negated: body.starts_with('!'), counts })
    }

    fn accepts(&self, label: &str) -> bool {
        self.tests.is_empty() || self.tests.iter().any(|it| it.accepts(label)) != self.is_negated
    }

    /// The cost of testing a label, relative to that of `*`.
    pub(crate) fn weight(&self) -> usize {
        1 + self.tests.iter().map(|it| 1 + it.label.len() / 8).sum::<usize>()
    }

    /// Returns the positions in `labels` at which this item can end, if it can start at `starts`.
    /// Both have a flag for the position before each label, and one for the end of the path.
    pub(crate) fn advance(&self, labels: &[&str], starts: &[bool]) -> Vec<bool> {
        let default = if self.tests.is_empty() { (0, LABELS_MAX) } else { (1, 1) };
        let (count_min, count_max) = self.counts.unwrap_or(default);
        // Each start allows a range of ends. Recording only its edges keeps the work linear.
        let mut edges = vec![0_i32; starts.len() + 1];
        let mut accepted = 0_usize;
        for (at, is_start) in starts.iter().enumerate().rev() {
            let is_accepted = labels.get(at).is_some_and(|label| self.accepts(label));
            accepted = if is_accepted { accepted + 1 } else { 0 };
            if *is_start && count_min <= accepted {
                edges[at + count_min] += 1;
                edges[at + accepted.min(count_max) + 1] -= 1;
            }
        }
        let mut open_ranges = 0_i32;
        let mut ends = Vec::with_capacity(starts.len());
        for edge in &edges[..starts.len()] {
            open_ranges += *edge;
            ends.push(open_ranges > 0);
        }
        ends
    }
}

impl fmt::Display for PatternItem<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.tests.is_empty() {
            f.write_str("*")?;
        } else if self.is_negated {
            f.write_str("!")?;
        }
        for (at, test) in self.tests.iter().enumerate() {
            f.write_str(if at == 0 { "" } else { "|" })?;
            f.write_str(test.label)?;
            f.write_str(if test.matches_words { "%" } else { "" })?;
            f.write_str(if test.ignores_case { "@" } else { "" })?;
            f.write_str(if test.is_prefix { "*" } else { "" })?;
        }
        match self.counts {
            None => Ok(()),
            Some((low, high)) if low == high => write!(f, "{{{low}}}"),
            Some((0, LABELS_MAX)) if self.tests.is_empty() => Ok(()),
            Some((0, LABELS_MAX)) => f.write_str("{,}"),
            Some((0, high)) => write!(f, "{{,{high}}}"),
            Some((low, LABELS_MAX)) => write!(f, "{{{low},}}"),
            Some((low, high)) => write!(f, "{{{low},{high}}}"),
        }
    }
}
