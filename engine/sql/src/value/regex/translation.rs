//! Prints a pattern in the syntax of the `regex` crate, for filters on documents. A filter only
//! asks whether there is a match, so the rules for choosing one make no difference.

use super::classes::CharacterSet;
use super::parser::parse_regex;
use super::tree::{NodeKind, RegexAnchor, RegexNode, RegexOptions};
use crate::base::limits::PATTERN_BYTES_MAX;
use crate::base::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use crate::base::{SqlError, SqlResult};

/// The most ranges of Unicode classes in an exact translation. The `regex` crate copies a class for
/// each repetition, so `\w{20}` exceeds the size limit of a filter's pattern.
const CLASS_RANGES_MAX: usize = 8_000;

/// How counts such as `{20}` are translated.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RepeatCounts {
    Exact,
    /// They become `*` or `+`.
    Unbounded,
}

/// A pattern in the syntax of the `regex` crate.
#[derive(Debug)]
pub enum TranslatedRegex {
    /// It matches the same strings as the original.
    Exact(String),
    /// It lacks the original's word boundaries, because that crate has other word characters, or
    /// its repetition counts, because they make it too large.
    Superset(String),
}

/// Translates the pattern of `~` or `~*` to the syntax of the `regex` crate.
pub fn translate_regex(pattern: &str, ignores_case: bool) -> SqlResult<TranslatedRegex> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(SqlError::limit(
            PROGRAM_LIMIT_EXCEEDED,
            "pattern_bytes_max",
            PATTERN_BYTES_MAX,
        ));
    }
    let parsed = parse_regex(pattern, RegexOptions { ignores_case, ..RegexOptions::default() })?;
    let flags = if parsed.ignores_case { "(?is)" } else { "(?s)" };
    let is_large = count_class_ranges(&parsed.root) > CLASS_RANGES_MAX;
    let counts = if is_large { RepeatCounts::Unbounded } else { RepeatCounts::Exact };
    let translated = format!("{flags}{}", translate_node(&parsed.root, counts)?);
    if is_large || has_word_boundary(&parsed.root) {
        Ok(TranslatedRegex::Superset(translated))
    } else {
        Ok(TranslatedRegex::Exact(translated))
    }
}

/// The character ranges in the named classes of `node`, once its repetitions are expanded.
fn count_class_ranges(node: &RegexNode) -> usize {
    match &node.kind {
        NodeKind::Set(set) => set.classes.iter().map(|class| class.count_ranges()).sum(),
        NodeKind::Group(_, body) => count_class_ranges(body),
        NodeKind::Repeat(body, count, _) => {
            count_class_ranges(body).saturating_mul(count.max.unwrap_or(count.min).max(1))
        }
        NodeKind::Sequence(nodes) | NodeKind::Alternatives(nodes) => {
            nodes.iter().map(count_class_ranges).fold(0, usize::saturating_add)
        }
        NodeKind::Anchor(_) | NodeKind::Lookaround { .. } | NodeKind::BackReference(..) => 0,
    }
}

fn has_word_boundary(node: &RegexNode) -> bool {
    match &node.kind {
        NodeKind::Anchor(anchor) => translate_anchor(*anchor).is_none(),
        NodeKind::Group(_, body) => has_word_boundary(body),
        NodeKind::Repeat(body, ..) | NodeKind::Lookaround { body, .. } => has_word_boundary(body),
        NodeKind::Sequence(nodes) | NodeKind::Alternatives(nodes) => {
            nodes.iter().any(has_word_boundary)
        }
        NodeKind::Set(_) | NodeKind::BackReference(..) => false,
    }
}

fn escape(character: char) -> String {
    regex_syntax::escape(character.encode_utf8(&mut [0; 4]))
}

fn translate_set(set: &CharacterSet) -> String {
    match (set.ranges.ranges(), &set.classes[..]) {
        // The parser represents `.` as a negated set without members.
        ([], []) => return ".".to_owned(),
        ([], [class]) if !set.is_negated => return class.translate(),
        ([only], []) if !set.is_negated && only.len() == 1 => return escape(only.start()),
        _ => {}
    }
    let ranges = set.ranges.iter().map(|range| match range.len() {
        1 => escape(range.start()),
        _ => format!("{}-{}", escape(range.start()), escape(range.end())),
    });
    let members: String = ranges.chain(set.classes.iter().map(|it| it.translate())).collect();
    format!("[{}{members}]", if set.is_negated { "^" } else { "" })
}

fn translate_anchor(anchor: RegexAnchor) -> Option<&'static str> {
    match anchor {
        RegexAnchor::TextStart => Some("^"),
        RegexAnchor::TextEnd => Some("$"),
        RegexAnchor::LineStart => Some("(?m:^)"),
        RegexAnchor::LineEnd => Some("(?m:$)"),
        RegexAnchor::WordStart
        | RegexAnchor::WordEnd
        | RegexAnchor::WordBoundary
        | RegexAnchor::NoWordBoundary => None,
    }
}

/// Translates an item of a sequence, or the operand of a quantifier.
fn translate_item(node: &RegexNode, counts: RepeatCounts) -> SqlResult<String> {
    let translated = translate_node(node, counts)?;
    let is_compound = matches!(node.kind, NodeKind::Sequence(_) | NodeKind::Alternatives(_));
    Ok(if is_compound { format!("(?:{translated})") } else { translated })
}

fn translate_node(node: &RegexNode, counts: RepeatCounts) -> SqlResult<String> {
    Ok(match &node.kind {
        NodeKind::Set(set) => translate_set(set),
        NodeKind::Anchor(anchor) => translate_anchor(*anchor).unwrap_or("(?:)").to_owned(),
        NodeKind::Lookaround { .. } | NodeKind::BackReference(..) => {
            refuse!("lookaround or a back reference in a filter", "Use a function or a view.")
        }
        NodeKind::Group(_, body) => format!("({})", translate_node(body, counts)?),
        NodeKind::Sequence(items) => {
            items.iter().map(|it| translate_item(it, counts)).collect::<SqlResult<_>>()?
        }
        NodeKind::Alternatives(branches) => branches
            .iter()
            .map(|it| translate_node(it, counts))
            .collect::<SqlResult<Vec<_>>>()?
            .join("|"),
        NodeKind::Repeat(body, count, _) => {
            let body = translate_item(body, counts)?;
            let bounds = match counts {
                RepeatCounts::Exact => (count.min, count.max),
                RepeatCounts::Unbounded => (count.min.min(1), None),
            };
            match bounds {
                (0, None) => body + "*",
                (1, None) => body + "+",
                (0, Some(1)) => body + "?",
                (min, None) => format!("{body}{{{min},}}"),
                (min, Some(max)) => format!("{body}{{{min},{max}}}"),
            }
        }
    })
}
