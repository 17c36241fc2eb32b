//! The temporary tables of a connection between its statements. Like its settings, they stay on the
//! client's node and travel with each statement, so they survive a failover.
//!
//! Large tables have [segments](super::segments). A caller that cannot run transactions keeps only
//! their definition and number of rows. Such *lost* rows can be deleted, but reading them fails.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use super::packing::{pack_definition, unpack_definition};
use super::segments::RowSegment;
use super::{RowVersion, STILL_CURRENT, TableRows, TemporaryTables, VERSIONS_PER_UNIT};
use crate::base::quoting::quote_string;
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::temporary_definitions::is_temporary_schema;
use crate::catalog::{SqlCatalog, SqlTable, TableDefinition};
use crate::run::SqlSession;
use crate::run::connection::ConnectionContext;
use crate::run::session_state::convert_value;
use crate::syntax::commands::table_commands::{CHECK_OPTIONS, TableCommand};
use crate::syntax::commands::table_copies::{
    make_view_temporary, may_declare_cte, read_permanent_copy,
};
use crate::syntax::commands::table_grants::TableGrant;
use crate::syntax::facts::CodeFacts;
use crate::syntax::keywords::CommitAction;
use crate::syntax::rewrite::write_tokens;
use crate::syntax::tokens::{TokenCursor, tokenize};
use crate::syntax::tree::QualifiedName;
use crate::value::wire::{pack_rows, unpack_rows};
use crate::value::{SqlMeter, SqlValue};

/// The total size of the tables that a connection keeps.
const TEMPORARY_BYTES_MAX: usize = 64 << 20;
/// The total size of their definitions, and that of their rows if segments are unavailable.
const INLINE_BYTES_MAX: usize = 256 << 10;
/// Rows that take more memory than this are assumed not to fit, without being packed first.
const UNPACKED_BYTES_MAX: usize = 16 * INLINE_BYTES_MAX;
/// The starts of the definitions that can contain a query.
const QUERY_DEFINITIONS: [&str; 5] = [
    "create table",
    "create unlogged table",
    "create view",
    "create or replace view",
    "create materialized view",
];
/// The starts of the definitions that name their table after `ON`.
const TABLE_ATTACHMENTS: [&str; 12] = [
    "create index",
    "create unique index",
    "create policy",
    "alter policy",
    "drop policy",
    "create trigger",
    "create or replace trigger",
    "create constraint trigger",
    "drop trigger",
    "comment",
    "grant",
    "revoke",
];

/// A temporary table or view between two statements.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedTable {
    /// Its name.
    pub name: String,
    /// What a commit does to it.
    pub on_commit: CommitAction,
    /// Its packed owner, columns, constraints and counter IDs.
    pub definition: Arc<[u8]>,
    /// The rows that precede `rows`.
    pub segments: Vec<RowSegment>,
    /// Its packed rows, and then one with the number of the next version. After a gap in the
    /// numbers, a row has its own number as an extra value.
    pub rows: Arc<[u8]>,
    /// The number of its rows, if they were too large to keep.
    pub lost_rows: usize,
}

/// All temporary tables of a connection. A clone shares their contents.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SavedTables(pub Vec<SavedTable>);

impl SavedTable {
    /// Compiles the table against `catalog`, without its rows.
    pub(crate) fn compile(&self, catalog: &SqlCatalog) -> SqlResult<Arc<SqlTable>> {
        self.restore(catalog).map(|rows| rows.table)
    }

    fn restore(&self, catalog: &SqlCatalog) -> SqlResult<TableRows> {
        let (mut definition, properties) = unpack_definition(self)?;
        for column in &mut definition.columns {
            column.column_type = catalog.refresh_enum(&column.column_type);
        }
        let table = match &properties.view {
            Some(view) => view.compile(definition, &properties.owner)?,
            None => SqlTable::new_temporary(definition)?,
        };
        let mut rows = TableRows::new(Arc::new(table), properties);
        rows.unloaded = Some(self.clone());
        Ok(rows)
    }
}

impl SavedTables {
    /// Applies the `ON COMMIT` clauses.
    pub fn commit(&mut self) {
        self.0.retain(|table| table.on_commit != CommitAction::Drop);
        for table in self.0.iter_mut().filter(|it| it.on_commit == CommitAction::DeleteRows) {
            table.segments.clear();
            table.rows = Arc::default();
            table.lost_rows = 0;
        }
    }

    /// The size of the definitions and rows.
    pub fn count_bytes(&self) -> usize {
        self.count_bytes_beyond(&Self(Vec::new()))
    }

    /// Like [`Self::count_bytes`], without the segments whose memory is shared with `other`.
    pub fn count_bytes_beyond(&self, other: &Self) -> usize {
        let mut bytes = 0;
        for table in &self.0 {
            bytes += table.definition.len() + table.rows.len() + size_of_val(&table.segments[..]);
            let namesake = other.0.iter().find(|it| it.name == table.name);
            for (position, segment) in table.segments.iter().enumerate() {
                let known = namesake.and_then(|it| it.segments.get(position)?.rows.as_ref());
                if !known.zip(segment.rows.as_ref()).is_some_and(|(old, new)| Arc::ptr_eq(old, new))
                {
                    bytes += segment.bytes;
                }
            }
        }
        bytes
    }

    /// Whether `name` can only mean a temporary table.
    fn contains(&self, name: &QualifiedName) -> bool {
        match &name.schema {
            Some(schema) => is_temporary_schema(schema),
            None => self.0.iter().any(|table| table.name == name.name),
        }
    }

    /// If the DDL `source` creates, drops, changes or grants a temporary relation, returns a block
    /// that runs it in the interpreter. Likewise if it copies one to a permanent table, or creates
    /// a view of one.
    ///
    /// # Errors
    /// If it uses one in another way, because the DDL planner would look for a permanent table.
    pub fn redirect_definition(&self, source: &str) -> SqlResult<Option<String>> {
        let Ok(tokens) = tokenize(source) else { return Ok(None) };
        let mut cursor = TokenCursor::new(&tokens);
        if let Some(command) = TableCommand::read(&mut cursor, &mut |_| Ok(0)) {
            let targets = match &command {
                TableCommand::Truncate(syntax) => &syntax.tables[..],
                other => other.list_temporary_targets(),
            };
            let is_temporary =
                command.created_name().is_some() || targets.iter().any(|name| self.contains(name));
            return Ok(is_temporary.then(|| enclose_in_block(source)));
        }
        if self.0.is_empty() {
            return Ok(None);
        }
        if TableGrant::read(cursor.clone())
            .is_some_and(|grant| grant.tables.iter().all(|name| self.contains(name)))
        {
            return Ok(Some(enclose_in_block(source)));
        }
        let mut names: Vec<QualifiedName> = Vec::new();
        if cursor.eat_any(&["alter table", "alter view"]).is_some() {
            cursor.eat("if exists");
            cursor.eat("only");
            names.extend(cursor.read_qualified());
        } else if cursor.is_at("do") {
            let facts = CodeFacts::of_script(source);
            names.extend(facts.reads.into_iter().chain(facts.writes));
        } else if cursor.eat_any(&QUERY_DEFINITIONS).is_some() {
            cursor.take_until(&["as"]);
            if cursor.eat("as") {
                let query = cursor
                    .take_until(&[&["with no data", "with data"][..], &CHECK_OPTIONS].concat());
                names.extend(CodeFacts::of_script(&write_tokens(query)).reads);
            }
        } else if cursor.eat_any(&TABLE_ATTACHMENTS).is_some() {
            cursor.take_until(&["on"]);
            while cursor.eat_any(&["on table", "on only", "on", ","]).is_some() {
                names.extend(cursor.read_qualified());
            }
        }
        if let Some(name) = names.iter().find(|name| self.contains(name)) {
            // `names` include CTEs, and a view that only reads one must not become temporary.
            if let Some(block) = make_view_temporary(TokenCursor::new(&tokens))
                && !may_declare_cte(TokenCursor::new(&tokens), &name.name)
            {
                return Ok(Some(block));
            }
            if let Some((table, block)) = read_permanent_copy(TokenCursor::new(&tokens))
                && !self.contains(&table)
            {
                return Ok(Some(block));
            }
            refuse!(
                format!("this statement on the temporary table \"{name}\""),
                "Use a permanent table."
            );
        }
        Ok(None)
    }

    /// Adds or removes the names that the DDL `source` would, without running it. The tables can
    /// then only predict where later definitions run.
    pub fn foresee_definition(&mut self, source: &str) -> TemporaryUse {
        if matches!(self.redirect_definition(source), Ok(None)) {
            return TemporaryUse::None;
        }
        let tokens = tokenize(source).unwrap_or_default();
        let Some(command) = TableCommand::read(&mut TokenCursor::new(&tokens), &mut |_| Ok(0))
        else {
            return TemporaryUse::Indirect;
        };
        if let TableCommand::Drop(syntax) = &command {
            self.0.retain(|table| syntax.relations.iter().all(|it| it.name != table.name));
        }
        self.0.extend(command.created_name().map(|name| SavedTable {
            name: name.to_owned(),
            on_commit: CommitAction::PreserveRows,
            definition: Arc::default(),
            segments: Vec::new(),
            rows: Arc::default(),
            lost_rows: 0,
        }));
        TemporaryUse::Direct
    }
}

/// How a definition concerns temporary relations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TemporaryUse {
    /// It does not name one.
    None,
    /// It creates, changes or drops one.
    Direct,
    /// It uses one in another way, for example to fill a new permanent table.
    Indirect,
}

/// Returns a `DO` block in which the interpreter runs the DDL `source`.
fn enclose_in_block(source: &str) -> String {
    let body = format!("begin execute {}; end", quote_string(source));
    format!("do {}", quote_string(&body))
}

/// Packs those of `versions` that are current, in the form of [`SavedTable::rows`].
pub(super) fn pack_versions(versions: &[RowVersion], next_number: usize) -> Arc<[u8]> {
    let mut rows = Vec::new();
    let mut implied_number = 0;
    for row in versions.iter().filter(|row| row.lifetime.end == STILL_CURRENT) {
        let mut values = row.values.clone();
        if row.number != implied_number {
            values.push(SqlValue::Int(row.number as i64));
        }
        implied_number = row.number + 1;
        rows.push(values);
    }
    rows.push(vec![SqlValue::Int(next_number as i64)]);
    let mut packed = Vec::new();
    pack_rows(&rows, &mut packed);
    packed.into()
}

impl TableRows {
    /// Fails if the table's segments have stayed on the client's node.
    pub(super) fn require_segments(&self) -> SqlResult<()> {
        if !self.segments.is_empty() && self.segment_versions == 0 {
            refuse!(
                format!("this indirect use of the temporary table {}", self.table.definition.name),
                "Run the statement in a DO block."
            );
        }
        Ok(())
    }

    /// Fails unless the values of all rows are available.
    pub(super) fn require_values(&self) -> SqlResult<()> {
        if self.lost_rows > 0 {
            refuse!(
                format!(
                    "keeping the rows of \"{}\" after a change of their types, or beyond \
                     {INLINE_BYTES_MAX} bytes with this key,",
                    self.table.definition.name
                ),
                "Fill and read the temporary table in one statement, or use a permanent table."
            );
        }
        self.require_segments()
    }

    /// Adds the rows of `saved`, which are visible in every snapshot.
    fn load(&mut self, saved: &SavedTable, meter: &mut SqlMeter) -> SqlResult<()> {
        let (former, _) = unpack_definition(saved)?;
        let mut lost_rows = saved.lost_rows;
        for packed in saved.segments.iter().filter_map(|segment| segment.rows.as_ref()) {
            lost_rows += self.load_packed(packed, &former, meter)?;
        }
        self.segment_versions = self.versions.len() + lost_rows - saved.lost_rows;
        lost_rows += self.load_packed(&saved.rows, &former, meter)?;
        self.segments = saved.list_unchanged_segments();
        // Converted rows must be packed again.
        let mut columns = former.columns.iter().zip(&self.table.definition.columns);
        if lost_rows > 0 || columns.any(|(old, new)| old.column_type != new.column_type) {
            self.require_segments()?;
            self.segments.clear();
            self.segment_versions = 0;
        }
        if lost_rows == 0 {
            return Ok(());
        }
        lost_rows += self.versions.len();
        *self = Self::new(self.table.clone(), self.properties.clone());
        meter.spend(lost_rows / VERSIONS_PER_UNIT)?;
        meter.hold_for_call(lost_rows * size_of::<RowVersion>())?;
        let build_lost =
            |number| RowVersion { number, values: Vec::new(), lifetime: 0..STILL_CURRENT };
        self.versions.extend((0..lost_rows).map(build_lost));
        self.next_number = lost_rows;
        self.lost_versions = lost_rows;
        self.lost_rows = lost_rows;
        Ok(())
    }

    /// Adds rows that have the types of `former`. Returns how many could not be converted, which
    /// happens if a label of an enum has been renamed.
    fn load_packed(
        &mut self,
        packed: &[u8],
        former: &TableDefinition,
        meter: &mut SqlMeter,
    ) -> SqlResult<usize> {
        let mut rows = unpack_rows(packed)?;
        let trailer = rows.pop().unwrap_or_default();
        let mut lost_rows = 0;
        for row in rows {
            let fields = row.iter().zip(&former.columns).zip(&self.table.field_types);
            let converted: Option<Vec<_>> = fields
                .map(|((value, from), to)| convert_value(value, &from.column_type, to))
                .collect();
            let Some(mut values) = converted else {
                lost_rows += 1;
                continue;
            };
            values.shrink_to_fit();
            self.skip_to_number(row.get(former.columns.len()));
            self.append(values, 0, meter)?;
        }
        self.skip_to_number(trailer.first());
        Ok(lost_rows)
    }

    /// Gives the next version a saved number, if there is one.
    fn skip_to_number(&mut self, saved: Option<&SqlValue>) {
        if let Some(SqlValue::Int(number)) = saved {
            self.next_number = *number as usize;
        }
    }

    /// Packs the current rows, unless some are lost or they exceed `bytes_max`.
    fn pack_current(&self, bytes_max: usize) -> Option<Arc<[u8]>> {
        let bytes: usize = self.list_current().map(|row| SqlValue::count_bytes(&row.values)).sum();
        if self.lost_rows > 0 || bytes > UNPACKED_BYTES_MAX {
            return None;
        }
        let packed = pack_versions(&self.versions, self.next_number);
        (packed.len() <= bytes_max).then_some(packed)
    }

    /// Saves the table, and deducts newly packed rows from `bytes_left`.
    fn save(&self, context: &ConnectionContext, bytes_left: &mut usize) -> SavedTable {
        if let Some(saved) = &self.unloaded {
            return SavedTable { segments: saved.list_unchanged_segments(), ..saved.clone() };
        }
        let packed = if context.accepts_segments && self.lost_rows == 0 {
            Some(self.pack_segments())
        } else {
            self.pack_current(*bytes_left).map(|rows| (Vec::new(), rows))
        };
        let lost_rows = if packed.is_some() { 0 } else { self.list_current().count() };
        let (segments, rows) = packed.unwrap_or_default();
        *bytes_left = bytes_left.saturating_sub(rows.len());
        SavedTable {
            name: self.table.definition.name.clone(),
            on_commit: self.properties.on_commit,
            definition: pack_definition(&self.table, &self.properties).into(),
            segments,
            rows,
            lost_rows,
        }
    }
}

impl TemporaryTables {
    /// Unpacks the rows that an earlier statement has left in `table`, unless that has happened.
    pub(crate) fn load(&mut self, table: &SqlTable, meter: &mut SqlMeter) -> SqlResult<()> {
        let position = self.locate(table)?;
        let rows = &mut self.tables[position];
        rows.unloaded.take().map_or(Ok(()), |saved| rows.load(&saved, meter))
    }

    /// Adds the current rows of `table` to `hasher`.
    pub(crate) fn hash_rows(
        &mut self,
        table: &SqlTable,
        hasher: &mut impl Hasher,
        meter: &mut SqlMeter,
    ) -> SqlResult<()> {
        self.load(table, meter)?;
        for row in self.tables[self.locate(table)?].list_current() {
            row.values.hash(hasher);
        }
        Ok(())
    }

    pub(crate) fn save(&self, context: &ConnectionContext) -> SqlResult<SavedTables> {
        let unloaded = self.tables.iter().filter_map(|rows| rows.unloaded.as_ref());
        let unloaded_bytes: usize = unloaded.map(|saved| saved.rows.len()).sum();
        let mut bytes_left = INLINE_BYTES_MAX.saturating_sub(unloaded_bytes);
        let saved =
            SavedTables(self.tables.iter().map(|it| it.save(context, &mut bytes_left)).collect());
        let code = sqlstate::PROGRAM_LIMIT_EXCEEDED;
        if saved.0.iter().map(|it| it.definition.len()).sum::<usize>() > INLINE_BYTES_MAX {
            return Err(SqlError::limit(code, "temporary_definition_bytes_max", INLINE_BYTES_MAX));
        }
        if saved.count_bytes() > TEMPORARY_BYTES_MAX {
            return Err(SqlError::limit(code, "temporary_bytes_max", TEMPORARY_BYTES_MAX));
        }
        Ok(saved)
    }
}

impl SqlSession<'_> {
    /// Gives a new session the tables of its connection.
    pub(crate) fn restore_temporary(&mut self, tables: &SavedTables) -> SqlResult<()> {
        for saved in &tables.0 {
            self.meter.spend(saved.definition.len())?;
            self.temporary
                .tables
                .push(crate::base::contain_panics(|| saved.restore(self.catalog))?);
        }
        Ok(())
    }
}
