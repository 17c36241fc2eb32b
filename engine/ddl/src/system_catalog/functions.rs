//! The functions of the system catalog, such as `pg_get_viewdef` and `to_regclass`. Each submodule
//! registers its functions in one table. [`call_function`] checks the caller's rights, charges for
//! the work, and redacts the result.

pub(super) mod connections;
mod definitions;
mod keywords;
mod names;
mod privileges;
mod session;
mod storage;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::LazyLock;

use aerodb_sql::catalog::system::SystemFunction;
use aerodb_sql::print::{DefinitionPrinter, TextStyle};
use aerodb_sql::{SessionZone, SqlError, SqlResult, SqlType, SqlValue, SystemContext};

use super::declarations::Oid;
use super::objects::SearchPath;
use super::printing::{CatalogPrinter, VisibleSchema};
use super::quoting::quote_all_names;
use super::row_set::CatalogCell;
use super::snapshot::CatalogSnapshot;
use super::source_access::{authorize_source, can_read_literals, redact_value};

/// The fixed cost of a call.
const CALL_UNITS: usize = 32;
/// The memory to reserve for each byte of the arguments. Functions such as `to_regclass` tokenize
/// them, and in the worst case each byte becomes a token.
const TOKEN_BYTES: usize = 96;

/// The arguments of one call, and the parts of the session that a function can use. The binder has
/// checked the types of the arguments.
struct FunctionCall<'f> {
    catalog: &'f CatalogSnapshot,
    arguments: &'f [SqlValue],
    result: &'f SqlType,
    path: SearchPath<'f>,
    role: &'f str,
    zone: &'f SessionZone,
    /// The value of `quote_all_identifiers`.
    quotes_all_identifiers: bool,
    /// Receives the work of printing a definition.
    printer_units: &'f Cell<usize>,
    /// Receives the reason why a printed definition differs from PostgreSQL's.
    deviation: &'f Cell<Option<SqlError>>,
    /// Fails unless the role has `USAGE` on a schema.
    authorize_schema: &'f dyn Fn(&str) -> SqlResult<()>,
    /// The size in bytes of the table with this ID.
    measure_table: &'f dyn Fn(u32) -> SqlResult<u64>,
}

impl FunctionCall<'_> {
    fn oid(&self, position: usize) -> Oid {
        self.arguments[position].as_oid().unwrap_or(0)
    }

    fn text(&self, position: usize) -> &str {
        if let SqlValue::Text(text) = &self.arguments[position] { text } else { "" }
    }

    fn integer(&self, position: usize) -> Option<i32> {
        match self.arguments.get(position)? {
            SqlValue::Int(number) => i32::try_from(*number).ok(),
            _ => None,
        }
    }

    fn items(&self, position: usize) -> &[SqlValue] {
        if let SqlValue::Array(items) = &self.arguments[position] { items } else { &[] }
    }

    /// Runs `print`, and returns its text, or null for `None`. If the call's last argument is
    /// `true`, as in `pg_get_viewdef(oid, true)`, the text has the pretty style.
    fn print(
        &self,
        print: impl FnOnce(&mut CatalogPrinter<'_>) -> Option<String>,
    ) -> SqlResult<CatalogCell> {
        let is_pretty = matches!(self.arguments.last(), Some(SqlValue::Bool(true)));
        let style = if is_pretty { TextStyle::Pretty } else { TextStyle::Plain };
        self.print_in_style(style, print)
    }

    fn print_in_style(
        &self,
        style: TextStyle,
        print: impl FnOnce(&mut CatalogPrinter<'_>) -> Option<String>,
    ) -> SqlResult<CatalogCell> {
        let schema = VisibleSchema { catalog: self.catalog, path: self.path };
        let sql = DefinitionPrinter::new(&schema, style, self.zone.clone());
        let mut printer = CatalogPrinter { catalog: self.catalog, path: self.path, style, sql };
        let printed = print(&mut printer);
        self.printer_units.set(printer.sql.units());
        if let Some(deviation) = printer.sql.take_deviation() {
            self.deviation.set(Some(deviation));
            return Ok(printed.into());
        }
        Ok(printed.map(|sql| self.apply_quoting(sql)).into())
    }

    fn apply_quoting(&self, printed: String) -> String {
        if self.quotes_all_identifiers { quote_all_names(&printed) } else { printed }
    }

    /// The result of a function that returns a set of rows.
    fn return_rows(&self, rows: Vec<Vec<SqlValue>>) -> SqlResult<CatalogCell> {
        let SqlType::Row(row_type) = self.result else { unreachable!("the result is a row") };
        Ok(SqlValue::array(rows.into_iter().map(|row| SqlValue::row(row_type, row)).collect())
            .into())
    }
}

type FunctionBody = fn(&FunctionCall<'_>) -> SqlResult<CatalogCell>;

struct CatalogFunction {
    declaration: SystemFunction,
    body: FunctionBody,
    /// Set if the result is source text or a comment. It is then authorized and redacted like a
    /// catalog column with this name.
    source_column: Option<&'static str>,
    /// Whether the result depends on the schema, so that a migration must call it in the planner.
    reads_definitions: bool,
}

#[derive(Default)]
struct FunctionTable(BTreeMap<&'static str, CatalogFunction>);

impl FunctionTable {
    fn add(
        &mut self,
        name: &'static str,
        signatures: &'static str,
        body: FunctionBody,
    ) -> &mut CatalogFunction {
        let declaration = SystemFunction { name, signatures, is_strict: true };
        let function =
            CatalogFunction { declaration, body, source_column: None, reads_definitions: true };
        self.0.entry(name).or_insert(function)
    }
}

static FUNCTIONS: LazyLock<FunctionTable> = LazyLock::new(|| {
    let mut table = FunctionTable::default();
    connections::register(&mut table);
    definitions::register(&mut table);
    keywords::register(&mut table);
    names::register(&mut table);
    privileges::register(&mut table);
    session::register(&mut table);
    storage::register(&mut table);
    table
});

pub(crate) fn list_signatures() -> Vec<SystemFunction> {
    FUNCTIONS.0.values().map(|function| function.declaration).collect()
}

pub(super) fn reads_definitions(name: &str) -> bool {
    FUNCTIONS.0.get(name).is_some_and(|function| function.reads_definitions)
}

pub(super) fn prints_definition(name: &str) -> bool {
    let column = FUNCTIONS.0.get(name).and_then(|function| function.source_column);
    column == Some(definitions::DEFINITION_COLUMN)
}

pub(super) fn call_function(
    catalog: &CatalogSnapshot,
    name: &str,
    arguments: &[SqlValue],
    result: &SqlType,
    context: &mut dyn SystemContext,
) -> SqlResult<SqlValue> {
    let function = &FUNCTIONS.0[name];
    let access = context.source_access();
    if function.source_column.is_some() {
        authorize_source(access, name)?;
    }
    catalog.charge_loading(context)?;
    let argument_bytes = SqlValue::count_bytes(arguments);
    context.meter().spend(CALL_UNITS + argument_bytes)?;
    context.meter().check_memory(argument_bytes.saturating_mul(TOKEN_BYTES))?;
    let session: &dyn SystemContext = context;
    let printer_units = Cell::new(0);
    let deviation = Cell::new(None);
    let CatalogCell { value } = (function.body)(&FunctionCall {
        catalog,
        arguments,
        result,
        path: session.search_path(),
        role: session.role(),
        zone: session.zone(),
        quotes_all_identifiers: session.quotes_all_identifiers(),
        printer_units: &printer_units,
        deviation: &deviation,
        authorize_schema: &|schema| session.authorize_schema(schema),
        measure_table: &|id| session.measure_table(id),
    })?;
    context
        .meter()
        .spend(printer_units.get() + SqlValue::count_bytes(std::slice::from_ref(&value)))?;
    if let Some(deviation) = deviation.take() {
        context.report_inexact_definition(&deviation)?;
    }
    let Some(column) = function.source_column else { return Ok(value) };
    let is_readable = arguments.first().is_some_and(|it| can_read_literals(catalog, context, it));
    Ok(if is_readable { value } else { redact_value(column, &value) })
}
