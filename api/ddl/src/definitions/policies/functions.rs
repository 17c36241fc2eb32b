//! Functions of the database that policies call, such as `is_member(team_id)`.

use aerodb_sql::MeteredDialect;
use sqlparser::ast::{
    AlterFunctionAction, AlterFunctionOperation, CreateFunction, CreateFunctionBody, DataType,
    Expr, FunctionDesc, FunctionReturnType, FunctionSecurity, LimitClause, ObjectName,
    OperateFunctionArg, Query, Statement, Value as Literal,
};
use sqlparser::parser::Parser;

use crate::DatabaseSchema;
use crate::definitions::sql::{bare, name_of, parts_of, table_name, text_of, type_text};
use crate::definitions::tokens::{TokenCursor, tokenize, without_comments};

/// Words of a statement among which `function` stands if it is about one.
const WORDS_MAX: usize = 4;

/// A function of the database.
#[derive(Debug)]
pub(in crate::definitions) struct DatabaseFunction {
    /// Its schema and name.
    name: (String, String),
    /// Types of its arguments, in which functions of one name differ. `None`: its statement cannot
    /// be read.
    types: Option<Vec<String>>,
    /// What it returns. `None`: it is not one query.
    query: Option<QueryFunction>,
}

/// A function that is one query.
#[derive(Debug)]
pub(in crate::definitions) struct QueryFunction {
    /// Names of its arguments; empty for one without.
    pub(in crate::definitions) arguments: Vec<String>,
    /// What it returns.
    pub(in crate::definitions) query: Query,
    /// It reads with the rights of its owner, whom no policy binds.
    pub(super) is_definer: bool,
    /// It returns null for a null argument without running its query.
    pub(super) is_strict: bool,
    /// Its search path may not resolve names in `public`.
    pub(super) has_other_path: bool,
}

/// The functions that there are after all statements.
pub(in crate::definitions) fn database_functions(schema: &DatabaseSchema) -> Vec<DatabaseFunction> {
    let mut functions = Vec::new();
    for statement in &schema.others {
        let text = without_comments(&statement.text);
        let mut words = text.split_whitespace().take(WORDS_MAX);
        if !words.any(|word| word.eq_ignore_ascii_case("function")) {
            continue;
        }
        match Parser::parse_sql(&MeteredDialect::default(), text) {
            Ok(statements) => {
                for statement in statements {
                    change_functions(&mut functions, statement, TokenCursor(&tokenize(text)));
                }
            }
            // It may replace any function of its name.
            Err(_) => functions.extend(written_name(text).map(|name| DatabaseFunction {
                name,
                types: None,
                query: None,
            })),
        }
    }
    functions
}

fn change_functions(
    functions: &mut Vec<DatabaseFunction>,
    statement: Statement,
    code: TokenCursor<'_>,
) {
    match statement {
        Statement::CreateFunction(create) => {
            let function = DatabaseFunction {
                name: table_name(&create.name),
                types: Some(types_of(create.args.as_deref().unwrap_or_default())),
                query: query_function(create)
                    .filter(|_| !sets_time_zone(code))
                    .map(|query| query.with_options(code)),
            };
            functions.retain(|known| known.name != function.name || known.types != function.types);
            functions.push(function);
        }
        Statement::DropFunction(dropped) => {
            functions.retain(|known| !dropped.func_desc.iter().any(|one| known.is(one)));
        }
        Statement::AlterFunction(change)
            if changes_result(&change.operation) || sets_time_zone(code) =>
        {
            for known in functions.iter_mut().filter(|known| known.is(&change.function)) {
                known.query = None;
            }
        }
        Statement::AlterFunction(change) => {
            for known in functions.iter_mut().filter(|known| known.is(&change.function)) {
                known.query = known.query.take().map(|query| query.with_options(code));
            }
        }
        _ => {}
    }
}

impl QueryFunction {
    /// Adds the options that the statement `code` sets. None is ever taken back.
    fn with_options(mut self, code: TokenCursor<'_>) -> Self {
        self.is_strict |= code.contains("strict") || code.contains("null on null input");
        // A dump quotes the name of the setting.
        let mut settings = code.positions().filter(|at| at.0[0].name() == Some("search_path"));
        self.has_other_path |= settings.any(|setting| {
            let mut path = setting.0.iter().skip(2).filter(|token| !token.is(","));
            let first = path.find(|it| !matches!(&*it.text, "pg_catalog" | "pg_temp" | "$user"));
            first.is_none_or(|schema| schema.text != "public")
        });
        self
    }

    /// Whether its query means the same in a policy as in the function.
    pub(super) fn inlines_exactly(&self, schema: &DatabaseSchema) -> bool {
        if !self.has_other_path {
            return true;
        }
        let is_defined = |name: &str| {
            schema.tables.iter().any(|table| table.name == name)
                || schema.routines.iter().any(|routine| routine.name.1 == name)
                || schema.enums.iter().any(|(known, _)| known.rsplit('.').next() == Some(name))
        };
        let code = tokenize(&self.query.to_string());
        !(0..code.len()).any(|at| {
            let is_dot =
                |at: Option<usize>| at.and_then(|at| code.get(at)).is_some_and(|it| it.is("."));
            !is_dot(at.checked_sub(1))
                && !is_dot(Some(at + 1))
                && code[at].name().is_some_and(is_defined)
        })
    }
}

/// Whether `code` sets a zone other than UTC, which a policy would lose by inlining the function.
fn sets_time_zone(code: TokenCursor<'_>) -> bool {
    code.0.windows(4).any(|tokens| {
        let is_word = |at: usize, word: &str| tokens[at].text.eq_ignore_ascii_case(word);
        is_word(0, "set") && is_word(1, "timezone") && !is_word(3, "utc")
    })
}

/// Whether a function is another one afterwards, or reads with other rights.
fn changes_result(operation: &AlterFunctionOperation) -> bool {
    match operation {
        AlterFunctionOperation::Actions { actions, .. } => {
            actions.iter().any(|action| matches!(action, AlterFunctionAction::Security { .. }))
        }
        AlterFunctionOperation::RenameTo { .. } | AlterFunctionOperation::SetSchema { .. } => true,
        _ => false,
    }
}

impl DatabaseFunction {
    fn is(&self, described: &FunctionDesc) -> bool {
        let has_types = |types: &Vec<String>| {
            described.args.as_ref().is_none_or(|arguments| *types == types_of(arguments))
        };
        self.name == table_name(&described.name) && self.types.as_ref().is_none_or(has_types)
    }
}

fn types_of(arguments: &[OperateFunctionArg]) -> Vec<String> {
    arguments.iter().map(|argument| type_text(&argument.data_type)).collect()
}

/// The name in a statement that cannot be read as a whole.
pub(in crate::definitions) fn written_name(text: &str) -> Option<(String, String)> {
    let at = text.to_ascii_lowercase().find("function")? + "function".len();
    let name = text[at..].split('(').next()?;
    let dialect = MeteredDialect::default();
    let mut parser = Parser::new(&dialect).try_with_sql(name).ok()?;
    parser.parse_object_name(false).ok().map(|name| table_name(&name))
}

/// The function that a call with so many arguments means, if it is one query. Of several none is
/// taken: which one is meant depends on types.
pub(super) fn called_function<'f>(
    functions: &'f [DatabaseFunction],
    name: &ObjectName,
    arguments: usize,
) -> Option<&'f QueryFunction> {
    let name = table_name(name);
    let takes = |types: &Vec<String>| types.len() == arguments;
    let mut meant = functions
        .iter()
        .filter(|known| known.name == name && known.types.as_ref().is_none_or(takes));
    match (meant.next(), meant.next()) {
        (Some(function), None) => function.query.as_ref(),
        _ => None,
    }
}

/// The query of a function that runs with its caller's privileges, if it is one query.
pub(super) fn invoker_query(
    functions: &[DatabaseFunction],
    name: &(String, String),
) -> Option<String> {
    let mut named = functions.iter().filter(|known| known.name == *name);
    let function = named.next()?.query.as_ref()?;
    (named.next().is_none() && !function.is_definer).then(|| function.query.to_string())
}

/// A function as a query, if it is one.
pub(in crate::definitions) fn query_function(create: CreateFunction) -> Option<QueryFunction> {
    let name = parts_of(&create.name);
    let name: Vec<_> = name.iter().map(String::as_str).collect();
    // They tell about the caller, whom policies know.
    if matches!(
        name[..],
        ["auth", "uid" | "role" | "email" | "jwt"] | ["storage" | "extensions", _]
    ) {
        return None;
    }
    let language = create.language.as_ref().map(name_of);
    let mut query = match create.function_body? {
        CreateFunctionBody::AsBeforeOptions { body, .. }
        | CreateFunctionBody::AsAfterOptions(body) => {
            let Expr::Value(value) = bare(&body) else { return None };
            body_query(text_of(&value.value)?, language.as_deref())?
        }
        CreateFunctionBody::Return(result) => parse_query(&format!("select {result}"))?,
        CreateFunctionBody::BeginAtomic(body) => match &body.statements[..] {
            [Statement::Query(query)] => (**query).clone(),
            _ => return None,
        },
        _ => return None,
    };
    let returns_rows = matches!(
        create.return_type,
        Some(FunctionReturnType::SetOf(_) | FunctionReturnType::DataType(DataType::Table(_)))
    );
    if !returns_rows && query.limit_clause.is_none() {
        query.limit_clause = Some(first_row());
    }
    let arguments = create.args.unwrap_or_default();
    let argument_name = |name: &Option<_>| name.as_ref().map(name_of).unwrap_or_default();
    Some(QueryFunction {
        arguments: arguments.iter().map(|argument| argument_name(&argument.name)).collect(),
        query,
        is_definer: create.security == Some(FunctionSecurity::Definer),
        is_strict: false,
        has_other_path: false,
    })
}

/// What a function that returns one value takes of its query.
fn first_row() -> LimitClause {
    let limit = Some(Expr::Value(Literal::Number("1".to_owned(), false).into()));
    LimitClause::LimitOffset { limit, offset: None, limit_by: Vec::new() }
}

/// The query in a function's text. One in PL/pgSQL has to be `begin return …; end`.
fn body_query(text: &str, language: Option<&str>) -> Option<Query> {
    let text = without_comments(text).trim_end().trim_end_matches(';').trim_end();
    if language != Some("plpgsql") {
        return parse_query(text);
    }
    let within = strip_word(text, "begin")?;
    let within = within.get(..within.len().checked_sub(3)?).filter(|rest| {
        within[rest.len()..].eq_ignore_ascii_case("end") && rest.trim_end().ends_with(';')
    })?;
    let within = strip_word(within.trim_start(), "return")?;
    let result = without_comments(within).trim_end().trim_end_matches(';');
    match strip_word(result, "query") {
        Some(query) => parse_query(query),
        None => parse_query(&format!("select {result}")),
    }
}

fn strip_word<'t>(text: &'t str, word: &str) -> Option<&'t str> {
    let (first, rest) = text.split_at_checked(word.len())?;
    let is_whole = rest.starts_with(|next: char| next.is_whitespace() || next == '(');
    (first.eq_ignore_ascii_case(word) && is_whole).then(|| rest.trim_start())
}

/// A text that is one query and nothing else.
fn parse_query(text: &str) -> Option<Query> {
    let mut statements = Parser::parse_sql(&MeteredDialect::default(), text).ok()?;
    match (statements.pop(), statements.pop()) {
        (Some(Statement::Query(query)), None) => Some(*query),
        _ => None,
    }
}
