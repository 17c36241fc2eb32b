//! A script of SQL: its definitions, and where the rows of each table lie.

use std::io::BufRead;
use std::mem;
use std::sync::Arc;

use aerodb_file_formats::TextEncoding;

use crate::postgres::SqlStatement;
use crate::postgres::dump::input::no_dump;
use crate::postgres::dump::settings::ScriptSettings;
use crate::postgres::dump::{DumpContent, InputFile};
use crate::postgres::rows::{RowFormat, RowPart, RowSource, read_line, skip_copy_rows};
use crate::{NoteCause, NoteKind, PlanNote, SourceError};
use aerodb_ddl::{FullName, InsertStart, RowTarget, StatementScanner, copy_target, insert_start};

/// The longest statement other than rows: functions with whole programs in them have megabytes.
const STATEMENT_BYTES_MAX: usize = 64 << 20;
/// The first words of PostgreSQL's statements.
const COMMANDS: &str = "abort alter analyse analyze begin call checkpoint close cluster comment \
    commit copy create deallocate declare delete discard do drop end execute explain fetch grant \
    import insert listen load lock merge move notify prepare reassign refresh reindex release \
    reset revoke rollback savepoint security select set show start table truncate unlisten update \
    vacuum values with";

/// Reads a script once from its beginning to its end.
pub(crate) struct ScriptReader {
    file: Arc<InputFile>,
    scanner: StatementScanner,
    settings: ScriptSettings,
    /// The number of the line that is read.
    line: u64,
    /// The position of this line.
    offset: u64,
    statement: OpenStatement,
    /// What the statement before inserted into: rows that follow each other are one part.
    last_insert: Option<(RowTarget, FullName)>,
    /// What belongs to the database that is defined.
    content: DumpContent,
    /// The name of this database, if the script has said one.
    database: Option<String>,
    /// Databases that came before.
    others: Vec<(Option<String>, DumpContent)>,
}

/// A statement whose end was not read.
#[derive(Default)]
struct OpenStatement {
    has_begun: bool,
    text: Vec<u8>,
    line: u64,
    start: u64,
    /// The table whose rows it has: then its text is not kept.
    insert: Option<RowTarget>,
    /// It is an `INSERT` of what a query finds.
    is_query: bool,
}

impl ScriptReader {
    pub(crate) fn new(file: Arc<InputFile>) -> Self {
        Self {
            settings: ScriptSettings::new(file.encoding),
            file,
            scanner: StatementScanner::default(),
            line: 0,
            offset: 0,
            statement: OpenStatement::default(),
            last_insert: None,
            content: DumpContent::default(),
            database: None,
            others: Vec::new(),
        }
    }

    /// What each database of the script has, with its name if the script says one.
    pub(crate) fn read(mut self) -> Result<Vec<(Option<String>, DumpContent)>, SourceError> {
        let mut input = self.file.reader_at(0)?;
        let mut line = Vec::new();
        while read_line(&mut input, &mut line).map_err(|error| self.error(error))? {
            self.line += 1;
            if self.line == 1 {
                self.settings.has_crlf = line.ends_with(b"\r\n");
            }
            let position = self.offset;
            let copied = self.read_line(&line, &mut input);
            let copied = copied.map_err(|error| self.place(error))?;
            self.offset = position + line.len() as u64 + copied;
        }
        self.check_end()?;
        self.others.push((self.database, self.content));
        for (_, content) in &mut self.others {
            if !self.settings.has_end_marker {
                content.without_end_marker.insert(self.file.name.clone());
            }
            if !self.file.has_checksum {
                content.without_checksum.insert(self.file.name.clone());
            }
        }
        Ok(self.others)
    }

    /// Reads a line, and the rows behind it if it ends a `COPY`. Returns the bytes of those.
    fn read_line(&mut self, line: &[u8], input: &mut impl BufRead) -> Result<u64, SourceError> {
        if !self.statement.has_begun && TextEncoding::by_mark(line).is_some() {
            return Err(SourceError::new("a byte order mark shows that several files were joined")
                .advise("specify the original files, or their directory"));
        }
        let mut at = 0;
        loop {
            if !self.statement.has_begun {
                let start = at;
                at = self.scanner.skip_blanks(line, at);
                if at == line.len() {
                    self.settings.read_comment(&line[start..], self.line);
                    return Ok(0);
                }
                if line[at] == b'\\' {
                    self.read_command(&line[at..]);
                    return Ok(0);
                }
                // `supabase db dump` appends this statement to the output of pg_dump.
                self.settings.has_end_marker &= line[at..].starts_with(b"RESET ALL;");
                self.statement.has_begun = true;
                self.statement.line = self.line;
                self.statement.start = self.offset + at as u64;
            }
            let end = self.scanner.find_end(line, at);
            if self.statement.insert.is_none() {
                self.statement.text.extend_from_slice(&line[at..end.unwrap_or(line.len())]);
                self.find_insert(end.is_some())?;
            }
            let Some(end) = end else { return Ok(0) };
            at = end + 1;
            if let Some(target) = self.end_statement(self.offset + at as u64)? {
                return self.pass_copy(target, self.offset + line.len() as u64, input);
            }
        }
    }

    /// Looks whether the statement has rows, whose text is not kept.
    fn find_insert(&mut self, is_whole: bool) -> Result<(), SourceError> {
        if self.scanner.begins_with("insert") && !self.statement.is_query {
            let start = insert_start(&String::from_utf8_lossy(&self.statement.text));
            match start {
                InsertStart::Rows(target) => {
                    self.statement.insert = Some(target);
                    self.statement.text.clear();
                }
                InsertStart::Unfinished if is_whole => {
                    return Err(SourceError::new("an INSERT statement has no table name"));
                }
                InsertStart::Unfinished => {}
                InsertStart::Other => self.statement.is_query = true,
            }
        }
        if self.statement.text.len() > STATEMENT_BYTES_MAX {
            return Err(SourceError::new("a statement exceeds 64 MiB"));
        }
        Ok(())
    }

    /// Takes a statement that ends before `end`. Returns the table whose rows follow, if it is a
    /// `COPY`.
    fn end_statement(&mut self, end: u64) -> Result<Option<RowTarget>, SourceError> {
        let statement = mem::take(&mut self.statement);
        let rows = self.scanner.rows();
        let is_copy = self.scanner.begins_with("copy");
        self.scanner.next_statement();
        if let Some(target) = statement.insert {
            self.add_insert(target, (statement.line, statement.start, end), rows);
            return Ok(None);
        }
        self.last_insert = None;
        let text = String::from_utf8(statement.text).map_err(|_| {
            SourceError::new("a statement is not valid UTF-8")
                .advise("dump the database again with `pg_dump --encoding=UTF8`")
        })?;
        let text = if self.settings.has_crlf { text.replace("\r\n", "\n") } else { text };
        let text = text.trim_end();
        if is_copy && let Some((target, options)) = copy_target(text) {
            if !options.is_empty() {
                return Err(SourceError::new(format!("rows with `{options}` are not supported"))
                    .advise("dump the table with pg_dump"));
            }
            return Ok(Some(target));
        }
        if text.is_empty() {
            return Ok(None);
        }
        // Stray text would hide the `COPY` or `INSERT` after it, and so lose rows.
        if !starts_with_command(text) {
            let problem = format!("the text on line {} is not a SQL statement", statement.line);
            return Err(SourceError::new(problem)
                .advise("remove it, or dump with `--file`, which keeps messages out of the dump"));
        }
        self.settings.read_statement(text)?;
        self.scanner.lexer.escapes_all_strings = !self.settings.standard_strings;
        let place = format!("{}:{}", self.file.name, statement.line);
        // pg_dump writes `DEFAULT VALUES` for rows of tables without columns.
        if statement.is_query && !text.to_ascii_lowercase().ends_with("default values") {
            self.content.notes.push(PlanNote {
                kind: NoteKind::Missing,
                cause: NoteCause::Other,
                subject: "an INSERT".into(),
                place: place.clone(),
                text: "the statement's rows are not literal values and are not migrated".to_owned(),
                advice: "load the file into a database, then migrate from its connection string"
                    .to_owned(),
            });
        }
        self.content.has_large_objects |= text.starts_with("SELECT pg_catalog.lo_create(");
        self.content.statements.push(SqlStatement { text: text.to_owned(), place });
        Ok(None)
    }

    fn add_insert(&mut self, target: RowTarget, lies: (u64, u64, u64), rows: u64) {
        let (line, start, end) = lies;
        if let Some((last, key)) = &self.last_insert
            && *last == target
            && let Some(part) = self.content.rows.get_mut(key).and_then(|parts| parts.last_mut())
            && let RowSource::Script { end: last_end, .. } = &mut part.source
        {
            *last_end = end;
            part.count = part.count.map(|count| count + rows);
            return;
        }
        let format = RowFormat::Inserts {
            has_crlf: self.settings.has_crlf,
            standard_strings: self.settings.standard_strings,
        };
        let source = RowSource::Script { file: self.file.clone(), start, end };
        let key = self.add_part(&target, source, format, line, rows);
        self.last_insert = Some((target, key));
    }

    fn pass_copy(
        &mut self,
        target: RowTarget,
        start: u64,
        input: &mut impl BufRead,
    ) -> Result<u64, SourceError> {
        let (rows, bytes) = skip_copy_rows(input)?;
        let source = RowSource::Script { file: self.file.clone(), start, end: start + bytes };
        self.add_part(&target, source, RowFormat::Copy, self.line + 1, rows);
        self.line += rows + 1;
        Ok(bytes)
    }

    fn add_part(
        &mut self,
        target: &RowTarget,
        source: RowSource,
        format: RowFormat,
        first: u64,
        rows: u64,
    ) -> FullName {
        let schema = target.schema.as_ref().unwrap_or(&self.settings.default_schema);
        let key = FullName::new(schema, &target.table);
        if target.schema.is_none() {
            self.content.assumed.insert(key.clone());
        }
        self.content.rows.entry(key.clone()).or_default().push(RowPart {
            columns: target.columns.clone(),
            source,
            format,
            place: format!("{}:", self.file.name),
            first,
            count: Some(rows),
        });
        key
    }

    /// A command of psql. Only `\connect` matters: another database follows.
    fn read_command(&mut self, command: &[u8]) {
        // It may stand between rows of one table, where only statements can be read.
        self.last_insert = None;
        let command = String::from_utf8_lossy(command).into_owned();
        let mut words = command.split_whitespace();
        if !matches!(words.next(), Some("\\connect" | "\\c")) {
            return;
        }
        // `-reuse-previous=on "dbname='my app'"` is how pg_dump writes unusual names.
        let name = words.filter(|word| !word.starts_with('-')).collect::<Vec<_>>().join(" ");
        let name = name.trim_matches('"');
        let name = name.strip_prefix("dbname=").unwrap_or(name).trim_matches('\'');
        let database = self.database.replace(name.to_owned());
        self.end_database();
        self.others.push((database, mem::take(&mut self.content)));
    }

    /// Adds what the settings tell of the database whose statements end here.
    fn end_database(&mut self) {
        self.content.server_version = self.settings.server_version.clone();
        self.content.has_all_grants = self.settings.is_dump && self.content.defines_tables();
    }

    fn check_end(&mut self) -> Result<(), SourceError> {
        self.end_database();
        if self.settings.is_from_utf16() {
            self.content.notes.push(PlanNote {
                kind: NoteKind::Differs,
                cause: NoteCause::Other,
                subject: "texts".into(),
                place: self.file.name.clone(),
                text: "the file looks like output of `>` in Windows PowerShell, which can corrupt \
                     non-ASCII characters"
                    .to_owned(),
                advice: "if characters such as `é` are garbled in the file, dump with `--file` \
                     instead of `>`"
                    .to_owned(),
            });
        }
        let advice = "dump the database again, and check the output and exit code of pg_dump";
        let begun = self.statement.line;
        let is_sql = self.settings.open_dump.is_some()
            || !self.content.statements.is_empty()
            || !self.content.rows.is_empty()
            || !self.others.is_empty();
        if self.statement.has_begun && !is_sql && !self.scanner.begins_with_definition() {
            return Err(no_dump("a text file without SQL statements").at(&self.file.name));
        }
        if self.statement.has_begun {
            let what = self.scanner.open_context().unwrap_or("a statement");
            return Err(self.error(format!(
                "the file ends inside {what}, in the statement that starts on line {begun}: the \
                 dump is incomplete"
            ))
            .advise(advice));
        }
        if let Some(line) = self.settings.open_dump {
            return Err(self
                .error(format!(
                    "the dump that starts on line {line} is incomplete: the file ends without \
                 `PostgreSQL database dump complete`"
                ))
                .advise(advice));
        }
        Ok(())
    }

    fn error(&self, problem: impl std::fmt::Display) -> SourceError {
        self.place(SourceError::new(problem))
    }

    fn place(&self, error: SourceError) -> SourceError {
        if error.place.is_empty() {
            error.at(format_args!("{}:{}", self.file.name, self.line))
        } else {
            error
        }
    }
}

fn starts_with_command(statement: &str) -> bool {
    let statement = statement.trim_start_matches(|it: char| it == '(' || it.is_whitespace());
    let word = statement.split(|it: char| !it.is_alphanumeric() && it != '_').next();
    COMMANDS.split(' ').any(|command| word.is_some_and(|it| it.eq_ignore_ascii_case(command)))
}

/// The statements of a text that has no rows.
pub(crate) fn split_statements(text: &str, place: &str) -> Vec<SqlStatement> {
    let (mut scanner, mut found, mut statement) =
        (StatementScanner::default(), Vec::new(), String::new());
    let mut add = |statement: &mut String| {
        let text = mem::take(statement);
        if !text.trim().is_empty() {
            found.push(SqlStatement { text: text.trim().to_owned(), place: place.to_owned() });
        }
    };
    for line in text.split_inclusive('\n') {
        let mut at = 0;
        loop {
            if statement.is_empty() {
                at = scanner.skip_blanks(line.as_bytes(), at);
            }
            let Some(end) = scanner.find_end(line.as_bytes(), at) else { break };
            statement.push_str(&line[at..end]);
            add(&mut statement);
            scanner.next_statement();
            at = end + 1;
        }
        statement.push_str(&line[at..]);
    }
    add(&mut statement);
    found
}
