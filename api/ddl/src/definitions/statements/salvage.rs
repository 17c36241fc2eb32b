//! Tables of which a part cannot be read: the others come, and each lost part has a note.

use aerodb_sql::MeteredDialect;
use sqlparser::ast::{CreateTable, Statement};
use sqlparser::parser::Parser;

/// The parts of a table's definition that can be read, and the texts of the others. `None`: that is
/// no table, or nothing of it can be read.
pub(super) fn salvaged(text: &str) -> Option<(CreateTable, Vec<&str>)> {
    let (head, items, tail) = parts(text)?;
    let read = |items: &[&str], tail: &str| {
        // An item can end with a comment.
        let text = format!("{head}({}\n){tail}", items.join("\n,"));
        match Parser::parse_sql(&MeteredDialect::default(), &text).ok()?.pop()? {
            Statement::CreateTable(table) => Some(table),
            _ => None,
        }
    };
    let (known, lost): (Vec<&str>, Vec<&str>) =
        items.into_iter().partition(|item| read(&[*item], "").is_some());
    match read(&known, tail) {
        Some(table) => Some((table, lost)),
        None => {
            let table = read(&known, "")?;
            Some((table, lost.into_iter().chain([tail.trim()]).collect()))
        }
    }
}

/// What stands before the parentheses of a definition, the items in them, and what comes after.
fn parts(text: &str) -> Option<(&str, Vec<&str>, &str)> {
    let open = text.find('(')?;
    let (mut depth, mut begin, mut items) = (0_usize, open + 1, Vec::new());
    let mut rest = text[open..].char_indices();
    while let Some((at, one)) = rest.next() {
        let at = open + at;
        match one {
            '\'' | '"' => {
                // A doubled quote ends one text and begins the next.
                rest.find(|(_, other)| *other == one)?;
            }
            '-' if text[at..].starts_with("--") => {
                rest.find(|(_, other)| matches!(other, '\n' | '\r'))?;
            }
            '(' | '[' => depth += 1,
            ')' | ']' => {
                depth = depth.checked_sub(1)?;
                if depth == 0 {
                    items.push(text[begin..at].trim());
                    return Some((&text[..open], items, &text[at + 1..]));
                }
            }
            ',' if depth == 1 => {
                items.push(text[begin..at].trim());
                begin = at + 1;
            }
            _ => {}
        }
    }
    None
}
