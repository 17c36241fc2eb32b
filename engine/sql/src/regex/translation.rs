//! Prints a pattern in the syntax of the `regex` crate, for filters on documents. A filter only
//! asks whether there is a match, so the rules for choosing one make no difference.

use super::classes::CharacterSet;
use super::parser::parse_regex;
use super::tree::{NodeKind, RegexAnchor, RegexNode, RegexOptions};
use crate::limits::PATTERN_BYTES_MAX;
use crate::sqlstate::PROGRAM_LIMIT_EXCEEDED;
use crate::{SqlError, SqlResult};

/// A pattern in the syntax of the `regex` crate.
#[derive(Debug)]
pub enum TranslatedRegex {
    /// It matches the same strings as the original.
    Exact(String),
    /// It lacks the original's word boundaries, because that crate has other word characters.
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
    let translated = format!("{flags}{}", translate_node(&parsed.root)?);
    if has_word_boundary(&parsed.root) {
        Ok(TranslatedRegex::Superset(translated))
    } else {
        Ok(TranslatedRegex::Exact(translated))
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
fn translate_item(node: &RegexNode) -> SqlResult<String> {
    let translated = translate_node(node)?;
    let is_compound = matches!(node.kind, NodeKind::Sequence(_) | NodeKind::Alternatives(_));
    Ok(if is_compound { format!("(?:{translated})") } else { translated })
}

fn translate_node(node: &RegexNode) -> SqlResult<String> {
    Ok(match &node.kind {
        NodeKind::Set(set) => translate_set(set),
        NodeKind::Anchor(anchor) => translate_anchor(*anchor).unwrap_or("(?:)").to_owned(),
        NodeKind::Lookaround { .. } | NodeKind::BackReference(..) => {
            refuse!("lookaround or a back reference in a filter", "Use a function or a view.")
        }
        NodeKind::Group(_, body) => format!("({})", translate_node(body)?),
        NodeKind::Sequence(items) => items.iter().map(translate_item).collect::<SqlResult<_>>()?,
        NodeKind::Alternatives(branches) => {
            branches.iter().map(translate_node).collect::<SqlResult<Vec<_>>>()?.join("|")
        }
        NodeKind::Repeat(body, count, _) => {
            let body = translate_item(body)?;
            match (count.min, count.max) {
                (0, None) => body + "*",
                (1, None) => body + "+",
                (0, Some(1)) => body + "?",
                (min, None) => format!("{body}{{{min},}}"),
                (min, Some(max)) => format!("{body}{{{min},{max}}}"),
            }
        }
    })
}
