//! Whose rows follow: the beginnings of `COPY` and `INSERT`.

use aerodb_sql::FullName;
use aerodb_sql::base::lexer::{LexemeKind, SqlLexeme, skip_blanks, take_lexeme};

/// What precedes the table in a statement that adds rows.
pub(crate) const INSERT_VERBS: [&str; 2] = ["insert into", "copy"];

/// A table as a statement names it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RowTarget {
    /// The schema, if it is named.
    pub schema: Option<String>,
    /// The table.
    pub table: String,
    /// The columns in the order of the values; empty for all of the table.
    pub columns: Vec<String>,
}

/// What a statement that begins with `INSERT` is.
#[derive(Debug, PartialEq)]
pub enum InsertStart {
    /// Rows for this table follow.
    Rows(RowTarget),
    /// `VALUES` may come in the next line.
    Unfinished,
    /// It inserts what a query finds.
    Other,
}

/// What follows `COPY … FROM stdin`; `None` for any other statement. The text is what stands
/// behind it.
pub fn copy_target(statement: &str) -> Option<(RowTarget, &str)> {
    let mut words = NameCursor(statement);
    words.keyword("copy").then_some(())?;
    let target = words.target()?;
    (words.keyword("from") && words.keyword("stdin")).then_some((target, words.0.trim()))
}

/// What an `INSERT` is, of which `text` may only be the beginning.
pub fn insert_start(text: &str) -> InsertStart {
    let mut words = NameCursor(text);
    if !(words.keyword("insert") && words.keyword("into")) {
        return if words.is_at_end() { InsertStart::Unfinished } else { InsertStart::Other };
    }
    let Some(target) = words.target() else { return InsertStart::Unfinished };
    if words.keyword("overriding") {
        let _ = words.keyword("system") || words.keyword("user");
        let _ = words.keyword("value");
    }
    match words.keyword("values") {
        true => InsertStart::Rows(target),
        false if words.is_at_end() => InsertStart::Unfinished,
        false => InsertStart::Other,
    }
}

/// A partition and the table that it belongs to, if the statement says so.
pub fn attached_partition(statement: &str) -> Option<(FullName, FullName)> {
    let name = |target: RowTarget| {
        FullName::new(target.schema.unwrap_or("public".to_owned()), target.table)
    };
    let mut words = NameCursor(statement);
    if words.keyword("create") && words.keyword("table") {
        let _ = words.keyword("if") && words.keyword("not") && words.keyword("exists");
        let partition = name(words.target()?);
        let is_part = words.keyword("partition") && words.keyword("of");
        return is_part.then(|| words.target()).flatten().map(|whole| (partition, name(whole)));
    }
    if !(words.keyword("alter") && words.keyword("table")) {
        return None;
    }
    let _ = words.keyword("only");
    let whole = name(words.target()?);
    let is_part = words.keyword("attach") && words.keyword("partition");
    is_part.then(|| words.target()).flatten().map(|partition| (name(partition), whole))
}

/// Reads names and keywords, and leaves what follows.
struct NameCursor<'t>(&'t str);

impl<'t> NameCursor<'t> {
    fn skip_blanks(&mut self) {
        self.0 = skip_blanks(self.0);
    }

    /// Consumes the next lexeme if it passes `test`.
    fn take_if(&mut self, test: impl Fn(&SqlLexeme<'t>) -> bool) -> Option<SqlLexeme<'t>> {
        self.skip_blanks();
        let mut rest = self.0;
        let lexeme = take_lexeme(&mut rest).filter(test)?;
        self.0 = rest;
        Some(lexeme)
    }

    fn is_at_end(&mut self) -> bool {
        self.skip_blanks();
        self.0.is_empty()
    }

    fn keyword(&mut self, word: &str) -> bool {
        self.take_if(|lexeme| lexeme.text.eq_ignore_ascii_case(word)).is_some()
    }

    fn symbol(&mut self, symbol: char) -> bool {
        self.skip_blanks();
        let rest = self.0.strip_prefix(symbol);
        self.0 = rest.unwrap_or(self.0);
        rest.is_some()
    }

    fn name(&mut self) -> Option<String> {
        if let Some(word) = self.take_if(|lexeme| lexeme.kind == LexemeKind::Word) {
            return Some(word.text.to_lowercase());
        }
        let quoted = self
            .take_if(|lexeme| lexeme.kind == LexemeKind::QuotedName && !lexeme.is_unterminated)?;
        Some(quoted.content().replace("\"\"", "\""))
    }

    /// A table with its columns; `None` if the text ends in between.
    fn target(&mut self) -> Option<RowTarget> {
        let mut target = RowTarget { table: self.name()?, ..RowTarget::default() };
        // A third name would be the database's, before both.
        while self.symbol('.') {
            target.schema = Some(std::mem::replace(&mut target.table, self.name()?));
        }
        if self.symbol('(') {
            loop {
                target.columns.push(self.name()?);
                if self.symbol(')') {
                    break;
                }
                self.symbol(',').then_some(())?;
            }
        }
        Some(target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn target(schema: Option<&str>, table: &str, columns: &[&str]) -> RowTarget {
        let columns = columns.iter().map(|name| (*name).to_owned()).collect();
        RowTarget { schema: schema.map(str::to_owned), table: table.to_owned(), columns }
    }

    #[test]
    fn partitions_are_found() {
        let name = |table: &str| FullName::new("public", table);
        for statement in [
            "ALTER TABLE ONLY public.m ATTACH PARTITION public.\"m1\" FOR VALUES IN (1)",
            "CREATE TABLE m1 PARTITION OF m DEFAULT",
        ] {
            assert_eq!(attached_partition(statement), Some((name("m1"), name("m"))), "{statement}");
        }
        assert_eq!(attached_partition("CREATE TABLE public.m (a integer)"), None);
        assert_eq!(attached_partition("ALTER TABLE ONLY m ADD CONSTRAINT c CHECK (true)"), None);
    }

    #[test]
    fn beginnings_of_rows_are_read() {
        assert_eq!(
            copy_target("COPY \"public\".\"My \"\"list\" (id, \"Done, at\") FROM stdin"),
            Some((target(Some("public"), "My \"list", &["id", "Done, at"]), ""))
        );
        assert_eq!(
            copy_target("copy T from STDIN with (format csv)"),
            Some((target(None, "t", &[]), "with (format csv)"))
        );
        assert_eq!(copy_target("COPY t (a) TO stdout"), None);
        let rows = |text| match insert_start(text) {
            InsertStart::Rows(target) => target,
            other => panic!("{text}: {other:?}"),
        };
        assert_eq!(rows("INSERT INTO public.t VALUES (1"), target(Some("public"), "t", &[]));
        assert_eq!(
            rows("insert into t (a,\n b) OVERRIDING SYSTEM VALUE VALUES\n"),
            target(None, "t", &["a", "b"])
        );
        assert_eq!(insert_start("INSERT INTO public.t (a,\n"), InsertStart::Unfinished);
        assert_eq!(insert_start("INSERT INTO t (a)\n"), InsertStart::Unfinished);
        assert_eq!(insert_start("INSERT INTO t SELECT 1"), InsertStart::Other);
    }
}
