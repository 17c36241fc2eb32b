//! Finds the ends of statements. Semicolons in quotes, comments, parentheses and function bodies do
//! not count. The input arrives line by line, so a statement of any size needs little memory.

use aerodb_sql::base::lexer::{LexemeKind, SqlLexer};

/// The number of leading words to keep, which is enough for `CREATE OR REPLACE FUNCTION`.
const FIRST_WORDS: usize = 4;

/// The state of the statement that is being scanned.
#[derive(Debug, Default)]
pub struct StatementScanner {
    /// Tracks quotes and comments across lines.
    pub lexer: SqlLexer,
    /// The first words of the statement outside of parentheses, in lower case.
    words: Vec<String>,
    open_parentheses: u32,
    /// `BEGIN ATOMIC` and `CASE` of a function's body that have no `END` yet.
    open_blocks: u32,
    /// The number of rows that the statement's `VALUES` list has started.
    rows: u64,
    /// Whether the last word outside parentheses was `VALUES`.
    in_values: bool,
    /// Whether the input ended in a `--` comment, for a caller that passes parts of lines.
    pub(crate) has_line_comment: bool,
}

impl StatementScanner {
    /// The first position from `at` that is not in white space or a comment, or the line's length.
    pub fn skip_blanks(&mut self, line: &[u8], mut at: usize) -> usize {
        while self.lexer.clone().read(&line[at..]).is_some_and(|(kind, _)| kind.is_blank()) {
            at += self.read_lexeme(&line[at..]).map_or(0, |(_, length)| length);
        }
        at
    }

    /// The position of the semicolon that ends the statement, if this line has it. `at` lies in
    /// the statement.
    pub fn find_end(&mut self, line: &[u8], mut at: usize) -> Option<usize> {
        loop {
            let (kind, length) = self.read_lexeme(line.get(at..)?)?;
            let is_top_level = self.open_parentheses == 0;
            match (kind, line[at]) {
                (LexemeKind::Symbol, b'(') => {
                    self.rows += u64::from(is_top_level && self.in_values);
                    self.open_parentheses += 1;
                }
                (LexemeKind::Symbol, b')') => {
                    self.open_parentheses = self.open_parentheses.saturating_sub(1);
                }
                (LexemeKind::Symbol, b';') if is_top_level && self.open_blocks == 0 => {
                    return Some(at);
                }
                (LexemeKind::Word, first) if is_top_level && !first.is_ascii_digit() => {
                    self.take_word(&line[at..at + length]);
                }
                _ => {}
            }
            at += length;
        }
    }

    fn read_lexeme(&mut self, text: &[u8]) -> Option<(LexemeKind, usize)> {
        let (kind, length) = self.lexer.read(text)?;
        self.has_line_comment |= kind == LexemeKind::LineComment && length == text.len();
        Some((kind, length))
    }

    /// Resets the state for the next statement.
    pub fn next_statement(&mut self) {
        self.words.clear();
        self.open_parentheses = 0;
        self.open_blocks = 0;
        self.rows = 0;
        self.in_values = false;
    }

    /// Whether the statement begins with this word, in lower case.
    pub fn begins_with(&self, word: &str) -> bool {
        self.words.first().is_some_and(|first| first == word)
    }

    /// Whether the statement can be the first of a dump, which shows that a file contains SQL.
    pub fn begins_with_definition(&self) -> bool {
        ["set", "select", "create", "alter", "copy", "insert", "begin"]
            .iter()
            .any(|word| self.begins_with(word))
    }

    /// Rows of `VALUES` that have begun.
    pub fn rows(&self) -> u64 {
        self.rows
    }

    /// Whether the position is in a `VALUES` list, and outside its rows.
    pub(crate) fn is_between_rows(&self) -> bool {
        self.in_values && self.open_parentheses == 0 && self.lexer.open_lexeme().is_none()
    }

    /// Describes the quote or comment that the input so far leaves open.
    pub fn open_context(&self) -> Option<&'static str> {
        self.lexer.open_lexeme().map(|kind| match kind {
            LexemeKind::QuotedName => "a quoted identifier",
            LexemeKind::DollarString => "a dollar-quoted string",
            LexemeKind::BlockComment => "a comment",
            _ => "a string",
        })
    }

    /// Records a word outside parentheses, and tracks the blocks of a `BEGIN ATOMIC` body.
    fn take_word(&mut self, word: &[u8]) {
        self.in_values = word.eq_ignore_ascii_case(b"values");
        if self.words.len() < FIRST_WORDS {
            self.words.push(String::from_utf8_lossy(word).to_ascii_lowercase());
        }
        if !self.defines_routine() {
            return;
        }
        if word.eq_ignore_ascii_case(b"begin")
            || self.open_blocks > 0 && word.eq_ignore_ascii_case(b"case")
        {
            self.open_blocks += 1;
        } else if word.eq_ignore_ascii_case(b"end") {
            self.open_blocks = self.open_blocks.saturating_sub(1);
        }
    }

    /// `CREATE [OR REPLACE] FUNCTION` or `PROCEDURE`, whose body may be statements.
    fn defines_routine(&self) -> bool {
        let is_routine = |word: &String| word == "function" || word == "procedure";
        self.begins_with("create")
            && (self.words.get(1).is_some_and(is_routine)
                || self.words.get(1).is_some_and(|word| word == "or")
                    && self.words.get(3).is_some_and(is_routine))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The statements of a script, found line by line.
    fn split(script: &str) -> Vec<String> {
        let (mut scanner, mut found, mut text) =
            (StatementScanner::default(), Vec::new(), String::new());
        for line in script.split_inclusive('\n') {
            let mut at = 0;
            loop {
                if text.is_empty() {
                    at = scanner.skip_blanks(line.as_bytes(), at);
                }
                let Some(end) = scanner.find_end(line.as_bytes(), at) else { break };
                text.push_str(&line[at..end]);
                found.push(std::mem::take(&mut text));
                scanner.next_statement();
                at = end + 1;
            }
            text.push_str(&line[at..]);
        }
        found
    }

    #[test]
    fn statements_end_at_their_own_semicolon() {
        let statements = [
            "SELECT 'it''s; here', E'a\\';b', \"odd;\"\"name\"",
            "CREATE FUNCTION f() RETURNS text AS $_$ BEGIN; $1; $$ ; END $_$ LANGUAGE plpgsql",
            "CREATE OR REPLACE FUNCTION g() RETURNS int BEGIN ATOMIC\n SELECT CASE WHEN true THEN 1 \
             END;\n SELECT 2;\nEND",
            "CREATE RULE r AS ON INSERT TO t DO INSTEAD (DELETE FROM a; DELETE FROM b)",
            "BEGIN",
            "SELECT 1 -- no; end\n + 2 /* a; /* b; */ c; */",
            "SELECT '\\'",
        ];
        let script = format!("-- first;\n/* second;\n */{};\n", statements.join(";\n\n"));
        assert_eq!(split(&script), statements);
    }

    #[test]
    fn rows_of_values_are_counted() {
        let mut scanner = StatementScanner::default();
        let line = b"INSERT INTO t (a, b) VALUES (1, f(2)), ('(', 3) ON CONFLICT (a) DO NOTHING;";
        assert_eq!(scanner.find_end(line, 0), Some(line.len() - 1));
        assert_eq!(scanner.rows(), 2);
        assert!(scanner.begins_with("insert"));
    }
}
