//! Where a statement ends: semicolons within quotes, comments, parentheses and the bodies of
//! functions do not count. Lines come one by one, so that a statement of any size can be passed
//! over in little memory.

use memchr::{memchr, memchr2, memmem};

/// Words at the beginning of a statement that are remembered.
const FIRST_WORDS: usize = 4;

/// Follows SQL line by line.
#[derive(Debug)]
pub struct SqlLexer {
    context: LexerContext,
    /// Backslashes are ordinary characters of a text without `E`.
    pub standard_strings: bool,
    /// The first words of the statement outside of parentheses, in lower case.
    words: Vec<String>,
    open_parentheses: u32,
    /// `BEGIN ATOMIC` and `CASE` of a function's body that have no `END` yet.
    open_blocks: u32,
    /// Parentheses since `VALUES`: the rows of an `INSERT`.
    rows: u64,
    in_values: bool,
    /// Set at a `--` comment, for a caller that passes less than a whole line.
    pub(crate) has_line_comment: bool,
}

#[derive(Debug, PartialEq)]
enum LexerContext {
    Code,
    Text {
        escapes: bool,
    },
    Name,
    /// With the tag, dollars included.
    DollarText(Vec<u8>),
    Comment {
        depth: u32,
    },
}

impl Default for SqlLexer {
    fn default() -> Self {
        Self {
            context: LexerContext::Code,
            standard_strings: true,
            words: Vec::new(),
            open_parentheses: 0,
            open_blocks: 0,
            rows: 0,
            in_values: false,
            has_line_comment: false,
        }
    }
}

impl SqlLexer {
    /// The position behind blanks and comments; the line's length if nothing else is left.
    pub fn skip_blanks(&mut self, line: &[u8], mut at: usize) -> usize {
        while at < line.len() {
            if self.context != LexerContext::Code {
                at = self.leave_context(line, at);
            } else if line[at].is_ascii_whitespace() {
                at += 1;
            } else if line[at..].starts_with(b"--") {
                self.has_line_comment = true;
                return line.len();
            } else if line[at..].starts_with(b"/*") {
                self.context = LexerContext::Comment { depth: 1 };
                at += 2;
            } else {
                return at;
            }
        }
        line.len()
    }

    /// The position of the semicolon that ends the statement, if this line has it. `at` lies in
    /// the statement.
    pub fn find_end(&mut self, line: &[u8], mut at: usize) -> Option<usize> {
        while at < line.len() {
            if self.context != LexerContext::Code {
                at = self.leave_context(line, at);
                continue;
            }
            let byte = line[at];
            match byte {
                b'\'' => {
                    self.context = LexerContext::Text { escapes: !self.standard_strings };
                    at += 1;
                }
                b'"' => {
                    self.context = LexerContext::Name;
                    at += 1;
                }
                b'-' if line.get(at + 1) == Some(&b'-') => {
                    self.has_line_comment = true;
                    return None;
                }
                b'/' if line.get(at + 1) == Some(&b'*') => {
                    self.context = LexerContext::Comment { depth: 1 };
                    at += 2;
                }
                b'$' => at = self.begin_dollar_text(line, at),
                b'(' => {
                    if self.open_parentheses == 0 && self.in_values {
                        self.rows += 1;
                    }
                    self.open_parentheses += 1;
                    at += 1;
                }
                b')' => {
                    self.open_parentheses = self.open_parentheses.saturating_sub(1);
                    at += 1;
                }
                b';' if self.open_parentheses == 0 && self.open_blocks == 0 => return Some(at),
                _ if is_word_byte(byte) => {
                    let end = word_end(line, at);
                    let word = &line[at..end];
                    if line.get(end) == Some(&b'\'') && word.eq_ignore_ascii_case(b"e") {
                        self.context = LexerContext::Text { escapes: true };
                        at = end + 1;
                        continue;
                    }
                    if self.open_parentheses == 0 && !byte.is_ascii_digit() {
                        self.take_word(word);
                    }
                    at = end;
                }
                _ => at += 1,
            }
        }
        None
    }

    /// Begins with the next statement.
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

    /// Whether the statement begins as the first one of a dump may.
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
        self.in_values && self.open_parentheses == 0 && self.context == LexerContext::Code
    }

    /// What is open at the end of the text, if that is no place to end.
    pub fn open_context(&self) -> Option<&'static str> {
        match &self.context {
            LexerContext::Code => None,
            LexerContext::Text { .. } => Some("a string"),
            LexerContext::Name => Some("a quoted identifier"),
            LexerContext::DollarText(_) => Some("a dollar-quoted string"),
            LexerContext::Comment { .. } => Some("a comment"),
        }
    }

    /// Looks for the end of a quote or comment, and returns where to go on.
    fn leave_context(&mut self, line: &[u8], at: usize) -> usize {
        let rest = &line[at..];
        match &mut self.context {
            LexerContext::Code => at,
            LexerContext::Text { escapes } => {
                let found = match escapes {
                    true => memchr2(b'\'', b'\\', rest),
                    false => memchr(b'\'', rest),
                };
                let Some(found) = found else { return line.len() };
                // Neither a backslash with its character nor a doubled quote ends the text.
                if rest[found] == b'\\' || rest.get(found + 1) == Some(&b'\'') {
                    return (at + found + 2).min(line.len());
                }
                self.context = LexerContext::Code;
                at + found + 1
            }
            LexerContext::Name => {
                let Some(found) = memchr(b'"', rest) else { return line.len() };
                // A doubled quote opens the name again at once.
                self.context = LexerContext::Code;
                at + found + 1
            }
            LexerContext::DollarText(tag) => {
                let Some(found) = memmem::find(rest, tag) else { return line.len() };
                let end = at + found + tag.len();
                self.context = LexerContext::Code;
                end
            }
            LexerContext::Comment { depth } => {
                let mut from = 0;
                while let Some(found) = memchr2(b'*', b'/', &rest[from..]) {
                    let pair = &rest[from + found..];
                    if pair.starts_with(b"*/") {
                        *depth -= 1;
                        from += found + 2;
                        if *depth == 0 {
                            self.context = LexerContext::Code;
                            return at + from;
                        }
                    } else if pair.starts_with(b"/*") {
                        *depth += 1;
                        from += found + 2;
                    } else {
                        from += found + 1;
                    }
                }
                line.len()
            }
        }
    }

    fn begin_dollar_text(&mut self, line: &[u8], at: usize) -> usize {
        let tag = line[at + 1..].iter().take_while(|byte| is_word_byte(**byte) && **byte != b'$');
        let end = at + 1 + tag.count();
        if line.get(end) != Some(&b'$') || line[at + 1].is_ascii_digit() {
            return at + 1;
        }
        self.context = LexerContext::DollarText(line[at..=end].to_vec());
        end + 1
    }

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

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_' || byte == b'$' || byte >= 0x80
}

fn word_end(line: &[u8], at: usize) -> usize {
    at + line[at..].iter().take_while(|byte| is_word_byte(**byte)).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The statements of a script, found line by line.
    fn split(script: &str) -> Vec<String> {
        let (mut lexer, mut found, mut text) = (SqlLexer::default(), Vec::new(), String::new());
        for line in script.split_inclusive('\n') {
            let mut at = 0;
            loop {
                if text.is_empty() {
                    at = lexer.skip_blanks(line.as_bytes(), at);
                }
                let Some(end) = lexer.find_end(line.as_bytes(), at) else { break };
                text.push_str(&line[at..end]);
                found.push(std::mem::take(&mut text));
                lexer.next_statement();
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
        let mut lexer = SqlLexer::default();
        let line = b"INSERT INTO t (a, b) VALUES (1, f(2)), ('(', 3) ON CONFLICT (a) DO NOTHING;";
        assert_eq!(lexer.find_end(line, 0), Some(line.len() - 1));
        assert_eq!(lexer.rows(), 2);
        assert!(lexer.begins_with("insert"));
    }
}
