//! Parses top-level statements: queries, `DO`, and the definitions of functions and triggers.

use std::sync::Arc;

use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::aggregates::{AggregateSyntax, read_aggregate};
use crate::base::{SourcePosition, SqlResult, sqlstate};
use crate::syntax::facts::CodeFacts;
use crate::syntax::keywords::RowOperation;
use crate::syntax::plpgsql::{ProgramParser, ReturnRules, separate_ranges};
use crate::syntax::program::{ProgramSyntax, StatementKind};
use crate::syntax::tokens::{
    TokenCursor, check_source_size, parse_expression, starts_query, tokenize, tokenize_at,
    tokenize_statement, with_parser_stack,
};
use crate::syntax::tree::{QualifiedName, QueryBody, SyntaxExpr, TypeSyntax};
use crate::value::{SessionZone, SqlType};

/// Parameters that a top-level statement can refer to.
const STATEMENT_PARAMETERS_MAX: usize = 65_535;

/// The name prefixes of settings that have no effect, in addition to the declared ones.
const TUNING_SETTINGS: [&str; 29] = [
    "application_name",
    "client_min_messages",
    "cpu_",
    "deadlock_timeout",
    "default_statistics_target",
    "effective_",
    "enable_",
    "from_collapse_limit",
    "geqo",
    "hash_mem_multiplier",
    "hnsw.",
    "idle_in_transaction_session_timeout",
    "idle_session_timeout",
    "ivfflat.",
    "jit",
    "join_collapse_limit",
    "lock_timeout",
    "log_",
    "maintenance_work_mem",
    "max_parallel_",
    "pgaudit.",
    "plan_cache_mode",
    "random_page_cost",
    "seq_page_cost",
    "statement_timeout",
    "synchronous_commit",
    "temp_buffers",
    "transaction_timeout",
    "work_mem",
];

/// The declarations of the parameters that have no effect anywhere.
pub(crate) fn list_tuning_declarations() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("tuning_parameters.txt").lines();
    lines.filter(|line| !line.starts_with('#')).filter_map(|line| line.split_once('='))
}

/// Whether a setting only tunes PostgreSQL, and so cannot change a result.
pub fn is_tuning_setting(name: &str) -> bool {
    TUNING_SETTINGS.iter().any(|start| name.starts_with(start))
        || list_tuning_declarations().any(|(known, _)| known == name)
}

/// A parsed statement. Its names are not resolved yet.
#[derive(Debug)]
pub struct SqlStatement(pub(crate) TopLevelSyntax);

#[derive(Debug)]
pub(crate) enum TopLevelSyntax {
    /// A query or a write. Its only query has the id 0.
    Query(ProgramSyntax),
    Do(ProgramSyntax),
    CreateFunction {
        function: Arc<FunctionSyntax>,
        replaces: bool,
    },
    DropFunction {
        functions: Vec<FunctionSelector>,
        is_optional: bool,
        cascades: bool,
    },
    CreateTrigger {
        trigger: Arc<TriggerSyntax>,
        replaces: bool,
    },
    DropTrigger {
        name: String,
        table: QualifiedName,
        is_optional: bool,
    },
    /// `GRANT` or `REVOKE`, on the listed functions and on all those in `schemas`.
    Grant {
        functions: Vec<FunctionSelector>,
        schemas: Vec<String>,
        roles: Vec<String>,
        is_granted: bool,
    },
}

/// The name of a function or a trigger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DefinitionName {
    /// The schema of the function, or of the trigger's table.
    pub schema: String,
    /// The name of the function, or of the trigger's table.
    pub name: String,
    /// The name of the trigger.
    pub trigger: Option<String>,
}

impl DefinitionName {
    fn new(name: &QualifiedName, trigger: Option<&String>) -> Self {
        let schema = name.schema.clone().unwrap_or_else(|| "public".to_owned());
        Self { schema, name: name.name.clone(), trigger: trigger.cloned() }
    }
}

/// A function's name, and the types of its inputs if they are given.
pub(crate) type FunctionSelector = (QualifiedName, Option<Vec<ParameterSyntax>>);

#[derive(Debug)]
pub(crate) struct ParameterSyntax {
    pub(crate) name: String,
    pub(crate) declared: TypeSyntax,
    /// The name of the type as it is written, with the schema of an extension.
    pub(crate) type_name: Option<QualifiedName>,
    pub(crate) is_input: bool,
    pub(crate) is_output: bool,
    pub(crate) is_variadic: bool,
    /// Whether the type is written as `text`, and not as another string type.
    pub(crate) is_text: bool,
    pub(crate) default: Option<ProgramSyntax>,
}

#[derive(Debug)]
pub(crate) struct FunctionSyntax {
    pub(crate) source: String,
    pub(crate) name: QualifiedName,
    /// The position of the name.
    pub(crate) position: SourcePosition,
    pub(crate) parameters: Vec<ParameterSyntax>,
    /// `None` if the output parameters give the result.
    pub(crate) returns: Option<TypeSyntax>,
    pub(crate) options: FunctionOptions,
    pub(crate) facts: CodeFacts,
    pub(crate) program: ProgramSyntax,
}

#[derive(Debug, Default)]
pub(crate) struct FunctionOptions {
    pub(crate) returns_set: bool,
    /// Whether it is declared with `ROWS 1`. PostgREST then embeds its result as one object instead
    /// of an array.
    pub(crate) has_one_row: bool,
    pub(crate) is_trigger: bool,
    pub(crate) is_procedure: bool,
    pub(crate) aggregate: Option<Box<AggregateSyntax>>,
    pub(crate) is_sql: bool,
    pub(crate) is_definer: bool,
    pub(crate) is_strict: bool,
    /// `STABLE` or `IMMUTABLE`.
    pub(crate) is_stable: bool,
    pub(crate) search_path: Option<Vec<String>>,
    /// `SET timezone`.
    pub(crate) zone: Option<SessionZone>,
    /// `SET row_security = off`.
    pub(crate) disables_row_security: bool,
    /// The source of the body, if the function returns `event_trigger`.
    pub(crate) event_trigger_body: Option<String>,
}

#[derive(Debug)]
pub(crate) struct TriggerSyntax {
    pub(crate) source: String,
    pub(crate) name: String,
    pub(crate) table: QualifiedName,
    /// Also true for `INSTEAD OF`, which returns a row in the same way.
    pub(crate) is_before: bool,
    pub(crate) is_instead: bool,
    pub(crate) firing: super::firing::TriggerFiring,
    pub(crate) operations: Vec<RowOperation>,
    /// The columns of `UPDATE OF`.
    pub(crate) columns: Vec<String>,
    /// `WHEN`, with the variables `new` and `old`.
    pub(crate) condition: Option<ProgramSyntax>,
    pub(crate) function: QualifiedName,
    pub(crate) arguments: Vec<String>,
    pub(crate) positions: TriggerPositions,
}

/// Where a trigger's source names other objects.
#[derive(Debug, Default)]
pub(crate) struct TriggerPositions {
    pub(crate) table: SourcePosition,
    pub(crate) columns: Vec<SourcePosition>,
    pub(crate) function: SourcePosition,
    pub(crate) arguments: Vec<SourcePosition>,
}

/// Parses an expression outside any statement, such as a default or a check, that can read
/// `variables`.
pub(crate) fn parse_standalone(
    tokens: &[TokenWithSpan],
    variables: &[&str],
) -> SqlResult<ProgramSyntax> {
    let mut program =
        ProgramParser::new(&[], "", variables, ReturnRules::default())?.parse_sql(false)?;
    program.summary.facts = Some(Box::default());
    let query = parse_expression(tokens, &mut program.summary)?;
    program.queries.push((query, variables.len().checked_sub(1)));
    program.positional.clear();
    program.is_resolved_early = true;
    Ok(program)
}

impl ProgramSyntax {
    /// The expression of a program from [`parse_standalone`].
    pub(crate) fn find_expression(&self) -> SqlResult<&SyntaxExpr> {
        if let QueryBody::Select(select) = &self.queries[0].0.body
            && let [item] = &select.items[..]
            && let Some(expression) = item.as_expr()
        {
            return Ok(expression);
        }
        bail!(sqlstate::SYNTAX_ERROR, "expected one expression")
    }
}

impl SqlStatement {
    /// Parses one statement. Unsupported syntax is refused with its position and an alternative.
    pub fn parse(source: &str) -> SqlResult<Self> {
        crate::base::contain_panics(|| {
            let tokens = tokenize_statement(source)?;
            let mut cursor = TokenCursor::new(&tokens);
            if !starts_query(&cursor) {
                check_source_size(source)?;
            }
            let syntax = with_parser_stack(|| read_statement(&mut cursor, source));
            let syntax = syntax.map_err(|error| error.at(cursor.position()))?;
            cursor.expect_end().map(|()| Self(syntax))
        })
    }

    /// Whether the statement changes a [`crate::SqlCatalog`] instead of running in a session.
    pub fn is_definition(&self) -> bool {
        !matches!(self.0, TopLevelSyntax::Query(_) | TopLevelSyntax::Do(_))
    }

    /// The function or trigger that the statement creates.
    pub fn created_name(&self) -> Option<DefinitionName> {
        match &self.0 {
            TopLevelSyntax::CreateFunction { function, .. } => {
                Some(DefinitionName::new(&function.name, None))
            }
            TopLevelSyntax::CreateTrigger { trigger, .. } => {
                Some(DefinitionName::new(&trigger.table, Some(&trigger.name)))
            }
            _ => None,
        }
    }

    /// The function that `CREATE TRIGGER` executes.
    pub fn trigger_function(&self) -> Option<DefinitionName> {
        let TopLevelSyntax::CreateTrigger { trigger, .. } = &self.0 else { return None };
        Some(DefinitionName::new(&trigger.function, None))
    }

    /// The functions or the trigger that the statement drops.
    pub fn dropped_names(&self) -> Vec<DefinitionName> {
        match &self.0 {
            TopLevelSyntax::DropFunction { functions, .. } => {
                functions.iter().map(|(name, _)| DefinitionName::new(name, None)).collect()
            }
            TopLevelSyntax::DropTrigger { name, table, .. } => {
                vec![DefinitionName::new(table, Some(name))]
            }
            _ => Vec::new(),
        }
    }
}

fn read_statement(cursor: &mut TokenCursor<'_>, source: &str) -> SqlResult<TopLevelSyntax> {
    if let Some(verb) = cursor.eat_any(&["create or replace", "create"]) {
        let replaces = verb != "create";
        let kinds = ["function", "procedure", "aggregate", "trigger", "constraint trigger"];
        return Ok(match cursor.eat_any(&kinds) {
            Some(kind @ ("function" | "procedure")) => TopLevelSyntax::CreateFunction {
                function: Arc::new(read_function(cursor, source, kind == "procedure")?),
                replaces,
            },
            Some("aggregate") => TopLevelSyntax::CreateFunction {
                function: Arc::new(read_aggregate(cursor, source)?),
                replaces,
            },
            Some(_) => TopLevelSyntax::CreateTrigger {
                trigger: Arc::new(read_trigger(cursor, source)?),
                replaces,
            },
            None => {
                refuse!(format!("CREATE {}", cursor.peek()), "Define a function or a trigger.")
            }
        });
    }
    let verbs = [
        "drop function",
        "drop procedure",
        "drop aggregate",
        "drop trigger",
        "grant",
        "revoke",
        "do",
    ];
    Ok(match cursor.eat_any(&verbs) {
        Some("drop function" | "drop procedure" | "drop aggregate") => {
            let (is_optional, functions) =
                (cursor.eat("if exists"), cursor.read_list(",", read_selector)?);
            let cascades = cursor.eat_any(&["cascade", "restrict"]) == Some("cascade");
            TopLevelSyntax::DropFunction { functions, is_optional, cascades }
        }
        Some("drop trigger") => {
            let (is_optional, name) = (cursor.eat("if exists"), cursor.read_name()?);
            cursor.expect("on")?;
            let table = cursor.read_qualified()?;
            cursor.eat_any(&["cascade", "restrict"]);
            TopLevelSyntax::DropTrigger { name, table, is_optional }
        }
        Some("do") => {
            cursor.eat("language plpgsql");
            let lines_before = cursor.position().line.saturating_sub(1);
            let body = read_body(cursor)?;
            cursor.eat("language plpgsql");
            let program =
                ProgramParser::new(&body, "", &[], ReturnRules::default())?.parse_plpgsql(false)?;
            TopLevelSyntax::Do(ProgramSyntax { lines_before, ..program })
        }
        Some(verb) => read_grant(cursor, verb == "grant")?,
        None => {
            let tokens = cursor.take_until(&[]);
            let mut program =
                ProgramParser::new(tokens, "", &[], ReturnRules::default())?.parse_sql(true)?;
            declare_parameters(&mut program, tokens);
            if !matches!(
                program.body.first().map(|it| &it.kind),
                Some(StatementKind::ReturnQuery(_))
            ) {
                return Err(cursor.reject("a statement"));
            }
            TopLevelSyntax::Query(program)
        }
    })
}

/// Declares `$1` up to the highest parameter in `tokens`, as leading variables outside any scope.
fn declare_parameters(program: &mut ProgramSyntax, tokens: &[TokenWithSpan]) {
    let numbers = tokens.iter().filter_map(|token| match &token.token {
        Token::Placeholder(name) => name.strip_prefix('$')?.parse::<usize>().ok(),
        _ => None,
    });
    let count = numbers.filter(|number| *number <= STATEMENT_PARAMETERS_MAX).max().unwrap_or(0);
    program.variables.splice(0..0, std::iter::repeat_with(Default::default).take(count));
    program.positional = (0..count).collect();
    program.found += count;
}

fn read_grant(cursor: &mut TokenCursor<'_>, is_granted: bool) -> SqlResult<TopLevelSyntax> {
    let (mut functions, mut schemas) = (Vec::new(), Vec::new());
    let has_privilege = cursor.eat_any(&["execute on", "all privileges on", "all on"]).is_some();
    if has_privilege && cursor.eat_any(&["function", "procedure", "routine"]).is_some() {
        functions = cursor.read_list(",", read_selector)?;
    } else if has_privilege
        && cursor.eat_any(&["all functions in schema", "all routines in schema"]).is_some()
    {
        schemas = cursor.read_list(",", TokenCursor::read_name)?;
    } else {
        refuse!("this privilege", "Grant EXECUTE on functions, and use policies for tables.");
    }
    cursor.expect(if is_granted { "to" } else { "from" })?;
    let roles = cursor.read_list(",", TokenCursor::read_name)?;
    cursor.eat_any(&["with grant option", "cascade", "restrict"]);
    Ok(TopLevelSyntax::Grant { functions, schemas, roles, is_granted })
}

fn read_selector(cursor: &mut TokenCursor<'_>) -> SqlResult<FunctionSelector> {
    let name = cursor.read_qualified()?;
    let parameters = cursor.is_at("(").then(|| cursor.read_group(read_parameter)).transpose()?;
    let inputs = |all: Vec<ParameterSyntax>| all.into_iter().filter(|it| it.is_input).collect();
    Ok((name, parameters.map(inputs)))
}

pub(super) fn read_parameter(cursor: &mut TokenCursor<'_>) -> SqlResult<ParameterSyntax> {
    const MODES: [&str; 5] = ["in out", "inout", "in", "out", "variadic"];
    let mut mode = cursor.eat_any(&MODES);
    let mut ahead = cursor.clone();
    // The name is optional: the parameter is unnamed if a type is directly followed by a delimiter
    // or default. Treat an unsupported type as a type here, so that it is reported as unsupported
    // instead of causing a syntax error.
    let is_type =
        ahead.read_type().err().is_none_or(|it| it.kind == crate::base::ErrorKind::Unsupported);
    let is_unnamed = is_type && ahead.eat_any(&[",", ")", "default", "="]).is_some();
    let name = if is_unnamed { String::new() } else { cursor.read_name()? };
    mode = mode.or_else(|| cursor.eat_any(&MODES));
    let is_text = cursor.clone().read_name().is_ok_and(|name| name == "text");
    let type_name = cursor.clone().read_qualified().ok();
    let (is_variadic, declared) = (mode == Some("variadic"), cursor.read_type()?);
    if is_variadic && !matches!(declared, TypeSyntax::Array(_)) {
        bail!(sqlstate::INVALID_FUNCTION_DEFINITION, "VARIADIC parameter must be an array");
    }
    let default = cursor
        .eat_any(&["default", "="])
        .map(|_| parse_standalone(cursor.take_until(&[",", ")"]), &[]));
    let (is_input, is_output) = (mode != Some("out"), mode.is_some_and(|it| it.ends_with("out")));
    let default = default.transpose()?;
    Ok(ParameterSyntax {
        name,
        declared,
        type_name,
        is_input,
        is_output,
        is_variadic,
        is_text,
        default,
    })
}

/// Tokenizes a body that is given as a string literal. Positions refer to the whole statement.
fn read_body(cursor: &mut TokenCursor<'_>) -> SqlResult<Vec<TokenWithSpan>> {
    let mut origin = cursor.position();
    // Skip the opening quote or `$tag$`.
    origin.column += match cursor.peek() {
        Token::DollarQuotedString(quoted) => 2 + quoted.tag.as_ref().map_or(0, String::len) as u64,
        _ => 1,
    };
    tokenize_at(&cursor.read_string()?, origin).map(separate_ranges)
}

/// The tokens between `BEGIN ATOMIC` and its `END`.
fn read_atomic_body(cursor: &mut TokenCursor<'_>) -> SqlResult<Vec<TokenWithSpan>> {
    let start = cursor.rest;
    while !cursor.is_at("end") {
        cursor.take_until(&[]);
        cursor.expect(";")?;
    }
    let body = start[..start.len() - cursor.rest.len()].to_vec();
    cursor.expect("end").map(|()| body)
}

pub(super) fn read_word_or_string(cursor: &mut TokenCursor<'_>) -> SqlResult<String> {
    let sign = cursor.eat_any(&["-", "+"]).unwrap_or_default();
    if let Token::Number(digits, _) = cursor.peek() {
        cursor.advance();
        return Ok(format!("{sign}{digits}"));
    }
    cursor.read_string().or_else(|_| cursor.read_name())
}

/// Reads `CREATE FUNCTION` or `CREATE PROCEDURE` from the name on. The options can come in any
/// order, so the body is parsed last, when the language and the result type are known.
fn read_function(
    cursor: &mut TokenCursor<'_>,
    source: &str,
    is_procedure: bool,
) -> SqlResult<FunctionSyntax> {
    let position = cursor.position();
    let (name, mut parameters) = (cursor.read_qualified()?, cursor.read_group(read_parameter)?);
    let (mut options, mut returns, mut language, mut body) =
        (FunctionOptions::default(), None, None, None);
    let mut is_event_trigger = false;
    let mut facts = CodeFacts::default();
    let mut is_atomic = false;
    let mut lines_before = 0;
    let mut body_source = None;
    while !cursor.is_done() && !cursor.is_at(";") {
        if cursor.eat_any(&["strict", "returns null on null input"]).is_some() {
            options.is_strict = true;
        } else if cursor.eat("returns table") {
            let columns = cursor.read_group(read_parameter)?.into_iter();
            parameters.extend(columns.map(|it| ParameterSyntax {
                is_input: false,
                is_output: true,
                ..it
            }));
            options.returns_set = true;
        } else if cursor.eat("returns") {
            (options.returns_set, options.is_trigger) = (cursor.eat("setof"), false);
            facts.types.extend(cursor.clone().read_qualified().ok());
            returns = Some(match cursor.read_type()? {
                TypeSyntax::Named(named, _)
                    if matches!(&*named.name, "trigger" | "event_trigger") =>
                {
                    (options.is_trigger, is_event_trigger) = (true, named.name != "trigger");
                    TypeSyntax::BuiltIn(SqlType::Record)
                }
                other => other,
            });
        } else if cursor.eat("language") {
            language = Some(read_word_or_string(cursor)?.to_lowercase());
            if !matches!(language.as_deref(), Some("sql" | "plpgsql")) {
                refuse!("this language", "Use sql or plpgsql, or deploy a JavaScript function.");
            }
        } else if cursor.eat("as") {
            body_source = cursor.clone().eat_string();
            lines_before = cursor.position().line.saturating_sub(1);
            body = Some(read_body(cursor)?);
        } else if cursor.eat("begin atomic") {
            (body, language) = (Some(read_atomic_body(cursor)?), Some("sql".to_owned()));
            is_atomic = true;
        } else if cursor.is_at("return") {
            (body, language) = (Some(cursor.take_until(&[]).to_vec()), Some("sql".to_owned()));
        } else if let Some(volatility) = cursor.eat_any(&["immutable", "stable", "volatile"]) {
            options.is_stable = volatility != "volatile";
        } else if let Some(security) = cursor.eat_any(&["security definer", "security invoker"]) {
            options.is_definer = security == "security definer";
        } else if cursor.eat("set") {
            let setting = cursor.read_list(".", TokenCursor::read_name)?.join(".");
            if cursor.eat_any(&["to default", "= default"]).is_some() {
                continue;
            }
            let values = if cursor.eat("from current") {
                match setting.to_lowercase().as_str() {
                    // On a connection, the session's path has already replaced this clause.
                    "search_path" => vec!["public".to_owned()],
                    "row_security" => vec!["on".to_owned()],
                    name if is_tuning_setting(name) => Vec::new(),
                    _ => refuse!(format!("SET {setting} FROM CURRENT"), "Write the value instead."),
                }
            } else {
                cursor.eat_any(&["to", "="]).ok_or_else(|| cursor.reject("TO"))?;
                cursor.read_list(",", read_word_or_string)?
            };
            let value = values.first().map(|it| it.to_lowercase()).unwrap_or_default();
            match setting.to_lowercase().as_str() {
                "search_path" => options.search_path = Some(values),
                "timezone" => options.zone = Some(SessionZone::find(&values.join(","))?),
                // `off` makes a query fail if a policy applies. It is accepted only with `SECURITY
                // DEFINER`, where no policy applies and so it has no effect.
                "row_security" => options.disables_row_security = !matches!(&*value, "on" | "true"),
                name if is_tuning_setting(name) => {}
                _ => refuse!(format!("this SET {setting}"), "Remove it from the function."),
            }
        } else if cursor.eat("rows") {
            options.has_one_row = cursor.peek().to_string() == "1";
            cursor.advance();
        } else if cursor.eat_any(&["cost", "parallel"]).is_some() {
            // Hints for PostgreSQL's planner, which cannot change a result.
            cursor.advance();
        } else if cursor.eat_any(&["called on null input", "leakproof", "not leakproof"]).is_none()
        {
            refuse!(
                format!("the function option {}", cursor.peek()),
                "Omit it, and give the body as a string."
            );
        }
    }
    if options.disables_row_security && !options.is_definer {
        refuse!("SET row_security = off without SECURITY DEFINER", "Remove it from the function.");
    }
    if is_event_trigger {
        // The DDL planner runs the body as a block, so it is not compiled as a function.
        options.event_trigger_body = body_source.map(str::to_owned);
        body = Some(tokenize("begin raise exception 'this is an event trigger function'; end")?);
    }
    let has_outputs = parameters.iter().any(|parameter| parameter.is_output);
    if is_procedure {
        options.is_procedure = true;
        returns = Some(TypeSyntax::BuiltIn(SqlType::Void));
    }
    let returns = returns.filter(|_| !has_outputs);
    let (Some(language), Some(body), true) = (language, body, has_outputs || returns.is_some())
    else {
        bail!(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "a function needs a result type, a language and a body"
        );
    };
    options.is_sql = language == "sql";
    if options.is_trigger && (options.is_sql || options.returns_set || !parameters.is_empty()) {
        bail!(
            sqlstate::INVALID_FUNCTION_DEFINITION,
            "a trigger function must be in PL/pgSQL and have no parameters"
        );
    }
    let is_void = matches!(returns, Some(TypeSyntax::BuiltIn(SqlType::Void)));
    let rules =
        ReturnRules { returns_set: options.returns_set, has_value: !has_outputs && !is_void };
    let is_sql = options.is_sql;
    // The body of an SQL function cannot refer to its output parameters.
    let is_visible = |parameter: &ParameterSyntax| parameter.is_input || !is_sql;
    let names: Vec<_> =
        parameters.iter().map(|it| if is_visible(it) { it.name.as_str() } else { "" }).collect();
    let mut parser = ProgramParser::new(&body, &name.name, &names, rules)?;
    (parser.is_stable, parser.is_procedure) = (options.is_stable, is_procedure);
    let mut program = if options.is_sql {
        parser.parse_sql(!is_void)?
    } else {
        parser.parse_plpgsql(options.is_trigger)?
    };
    options.search_path = program.search_path.take().or(options.search_path);
    program.is_resolved_early |= is_atomic;
    program.lines_before = lines_before;
    program.parameter_types = parameters.iter().map(|it| it.declared.clone()).collect();
    program.positional.retain(|&slot| is_visible(&parameters[slot]));
    let function = FunctionSyntax {
        source: source.to_owned(),
        name,
        position,
        parameters,
        returns,
        options,
        facts,
        program,
    };
    Ok(function.with_facts())
}

/// Reads `CREATE TRIGGER` from the name on.
fn read_trigger(cursor: &mut TokenCursor<'_>, source: &str) -> SqlResult<TriggerSyntax> {
    let name = cursor.read_name()?;
    let Some(timing) = cursor.eat_any(&["before", "after", "instead of"]) else {
        return Err(cursor.reject("BEFORE, AFTER or INSTEAD OF"));
    };
    let mut columns = Vec::new();
    let mut positions = TriggerPositions::default();
    let mut has_truncate = false;
    let events = ["insert", "update", "delete", "truncate"];
    let operations: Vec<_> = cursor
        .read_list("or", |cursor| match cursor.eat_any(&events) {
            Some("insert") => Ok(Some(RowOperation::Insert)),
            Some("delete") => Ok(Some(RowOperation::Delete)),
            Some("truncate") => {
                has_truncate = true;
                Ok(None)
            }
            Some(_) => {
                if cursor.eat("of") {
                    columns = cursor.read_list(",", |cursor| {
                        positions.columns.push(cursor.position());
                        cursor.read_name()
                    })?;
                }
                Ok(Some(RowOperation::Update))
            }
            None => Err(cursor.reject("INSERT, UPDATE, DELETE or TRUNCATE")),
        })?
        .into_iter()
        .flatten()
        .collect();
    cursor.expect("on")?;
    positions.table = cursor.position();
    let table = cursor.read_qualified()?;
    let firing = super::firing::read_firing(cursor, timing != "after")?;
    let firing = super::firing::TriggerFiring { has_truncate, ..firing };
    let condition = cursor
        .eat("when")
        .then(|| parse_standalone(cursor.take_until(&["execute"]), &["new", "old"]))
        .transpose()?;
    cursor
        .eat_any(&["execute function", "execute procedure"])
        .ok_or_else(|| cursor.reject("EXECUTE FUNCTION"))?;
    positions.function = cursor.position();
    let function = cursor.read_qualified()?;
    let arguments = cursor.read_group(|cursor| {
        positions.arguments.push(cursor.position());
        read_word_or_string(cursor)
    })?;
    let (source, is_before) = (source.to_owned(), timing != "after");
    let is_instead = timing == "instead of";
    if is_instead && (!firing.is_per_row || condition.is_some() || !columns.is_empty()) {
        refuse!("this INSTEAD OF trigger", "Use FOR EACH ROW, without WHEN or a list of columns.");
    }
    Ok(TriggerSyntax {
        source,
        name,
        table,
        is_before,
        is_instead,
        firing,
        operations,
        columns,
        condition,
        function,
        arguments,
        positions,
    })
}
