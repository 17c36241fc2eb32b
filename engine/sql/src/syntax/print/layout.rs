//! Text with line breaks whose indentation depends on where the text is inserted.
//!
//! A subquery is printed before its depth in the enclosing query is known. A [`TextLayout`]
//! therefore records changes of indentation, and [`TextLayout::render`] turns them into spaces.

/// The indentation of a nested query.
pub(super) const QUERY_INDENT: i32 = 8;
/// The indentation of list items, joins and the arms of `CASE`.
pub(super) const ITEM_INDENT: i32 = 4;
/// The maximum indentation. As in PostgreSQL, deeper lines wrap around to the left margin, with one
/// space for each further level.
const INDENT_MAX: i32 = 40;

/// Concatenates strings, layouts and pieces.
macro_rules! layout {
    ($($part:expr),+ $(,)?) => {{
        let mut joined = $crate::syntax::print::layout::TextLayout::default();
        $(joined.push(&$part);)+
        joined
    }};
}

#[derive(Clone, PartialEq)]
pub(super) enum LayoutPiece {
    Text(String),
    /// Changes the indentation of later lines.
    Indent(i32),
    /// Starts a line, with this many spaces after the indentation.
    Line(i32),
    /// The space that PostgreSQL prints before `SELECT`. It is omitted in single-line text.
    Margin,
}

/// Text whose indentation is still relative.
#[derive(Clone, Default, PartialEq)]
pub(super) struct TextLayout(Vec<LayoutPiece>);

/// A value that `layout!` accepts.
pub(super) trait LayoutPart {
    fn append_to(&self, layout: &mut TextLayout);
}

impl LayoutPart for str {
    fn append_to(&self, layout: &mut TextLayout) {
        if let Some(LayoutPiece::Text(last)) = layout.0.last_mut() {
            last.push_str(self);
        } else if !self.is_empty() {
            layout.0.push(LayoutPiece::Text(self.to_owned()));
        }
    }
}

impl LayoutPart for String {
    fn append_to(&self, layout: &mut TextLayout) {
        layout.push(self.as_str());
    }
}

impl LayoutPart for LayoutPiece {
    fn append_to(&self, layout: &mut TextLayout) {
        match self {
            Self::Text(text) => layout.push(text),
            other => layout.0.push(other.clone()),
        }
    }
}

impl LayoutPart for TextLayout {
    fn append_to(&self, layout: &mut TextLayout) {
        for piece in &self.0 {
            layout.push(piece);
        }
    }
}

impl<T: LayoutPart + ?Sized> LayoutPart for &T {
    fn append_to(&self, layout: &mut TextLayout) {
        T::append_to(*self, layout);
    }
}

/// Starts a line of a query, `padding` spaces to the right of where the query starts.
pub(super) fn start_line(padding: i32) -> TextLayout {
    use LayoutPiece::{Indent, Line};
    TextLayout(vec![Indent(-QUERY_INDENT), Line(padding), Indent(QUERY_INDENT)])
}

/// Starts the line of a clause. Its first word ends in the same column as `SELECT`.
pub(super) fn start_clause(keywords: &str) -> TextLayout {
    let width = keywords.find(' ').unwrap_or(keywords.len());
    let padding = "SELECT".len().saturating_sub(width);
    layout![start_line(padding as i32), " ", keywords, " "]
}

pub(super) fn join_with<T: LayoutPart>(
    items: impl IntoIterator<Item = T>,
    separator: &str,
) -> TextLayout {
    let mut joined = TextLayout::default();
    for (position, item) in items.into_iter().enumerate() {
        if position > 0 {
            joined.push(separator);
        }
        joined.push(&item);
    }
    joined
}

pub(super) fn join_list<T: LayoutPart>(items: impl IntoIterator<Item = T>) -> TextLayout {
    join_with(items, ", ")
}

/// Joins items with commas, and starts a new line before each item except the first.
pub(super) fn join_lines(items: &[TextLayout]) -> TextLayout {
    join_list(items.iter().enumerate().map(|(position, item)| {
        if position == 0 || matches!(item.0.first(), Some(LayoutPiece::Line(_))) {
            item.clone()
        } else {
            layout![start_line(ITEM_INDENT), item]
        }
    }))
}

impl TextLayout {
    pub(super) fn push<T: LayoutPart + ?Sized>(&mut self, part: &T) {
        part.append_to(self);
    }

    pub(super) fn parenthesize_if(&self, is_needed: bool) -> Self {
        if is_needed { layout!["(", self, ")"] } else { self.clone() }
    }

    pub(super) fn indent(&self, spaces: i32) -> Self {
        layout![LayoutPiece::Indent(spaces), self, LayoutPiece::Indent(-spaces)]
    }

    /// The approximate size in memory.
    pub(super) fn count_bytes(&self) -> usize {
        let sizes = self.0.iter().map(|piece| match piece {
            LayoutPiece::Text(text) => text.len(),
            _ => size_of::<LayoutPiece>(),
        });
        sizes.sum()
    }

    pub(super) fn render(&self) -> String {
        let mut output = String::new();
        let mut depth = 0;
        for piece in &self.0 {
            match piece {
                LayoutPiece::Text(text) => output.push_str(text),
                LayoutPiece::Margin => output.push(' '),
                LayoutPiece::Indent(change) => depth += *change,
                LayoutPiece::Line(padding) => {
                    let indent = if depth < INDENT_MAX {
                        i32::max(depth, 0)
                    } else {
                        (depth - INDENT_MAX) / ITEM_INDENT % INDENT_MAX
                    };
                    output.truncate(output.trim_end_matches(' ').len());
                    output.push('\n');
                    output.push_str(&" ".repeat((indent + *padding) as usize));
                }
            }
        }
        output
    }

    pub(super) fn render_single_line(&self) -> String {
        let texts = self.0.iter().map(|piece| match piece {
            LayoutPiece::Text(text) => text.as_str(),
            _ => "",
        });
        texts.collect()
    }
}
