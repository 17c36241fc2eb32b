//! Warns of policies that depend on the session's time zone in PostgreSQL. Without
//! `aerodb.postgres_rules`, they run in UTC. The test is a heuristic on names and column types.

use std::collections::BTreeSet;

use aerodb_sql::CodeFacts;

use crate::derivation::CatalogDerivation;
use crate::model::ModelTable;
use crate::model::table_parts::PolicyStatement;
use crate::rendering::render_type;
use crate::syntax::tokens::{TokenKind, tokenize};

/// The functions that read the local time.
const LOCAL_CLOCKS: &str = "current_date current_time localtime localtimestamp";
/// The functions and types that yield a point in time.
const INSTANTS: &str =
    "clock_timestamp current_timestamp now statement_timestamp timestamptz transaction_timestamp";
/// The functions and types that need a time zone to convert a point in time.
const CONVERSIONS: &str = "age date date_part date_trunc extract time timestamp timetz to_char";

/// The name of a type as one word, without its precision.
fn shorten_type(name: &str) -> &str {
    if name == "timestamp with time zone" {
        return "timestamptz";
    }
    name.split([' ', '(']).next().unwrap_or(name)
}

fn depends_on_zone(condition: &str, table: Option<&ModelTable>, new: &CatalogDerivation) -> bool {
    let mut tokens = tokenize(condition);
    let catalog = new.compiled.catalog();
    let words: BTreeSet<String> =
        tokens.iter().filter_map(|token| token.name()).map(str::to_owned).collect();
    let mut facts = CodeFacts::default();
    if catalog.functions().any(|function| words.contains(function.name().1)) {
        facts = CodeFacts::of_expression(condition);
        catalog.add_called_code(&mut facts);
        for function in catalog.list_called_functions(&facts) {
            // The body is a string literal.
            let definition = tokenize(function.source());
            let literals = definition.iter().filter(|token| token.kind == TokenKind::Literal);
            tokens.extend(literals.flat_map(|literal| tokenize(&literal.text)));
        }
    }
    let mut names = BTreeSet::new();
    for name in tokens.iter().filter_map(|token| token.name()) {
        // A column stands for its type.
        names.insert(match table.and_then(|table| table.find_column(name)) {
            Some(column) => {
                shorten_type(&render_type(new.model.resolve_type(&column.column_type))).to_owned()
            }
            None => name.to_owned(),
        });
    }
    names.extend(facts.calls.iter().map(|call| call.name.clone()));
    let has_any = |list: &str| list.split(' ').any(|name| names.contains(name));
    let names_zone = tokens.windows(2).any(|pair| pair[0].is("at") && pair[1].is("time"));
    has_any(LOCAL_CLOCKS) || (has_any(INSTANTS) && has_any(CONVERSIONS) && !names_zone)
}

/// Returns a warning for each such policy whose conditions are not in `old`.
pub(super) fn list_time_zone_warnings(
    old: &CatalogDerivation,
    new: &CatalogDerivation,
) -> Vec<String> {
    let mut warnings = Vec::new();
    if new.model.behavior().policies_use_session_zone {
        return warnings;
    }
    let mut review =
        |policies: &[PolicyStatement], known: &[PolicyStatement], table: Option<&ModelTable>| {
            for policy in policies {
                let is_known =
                    known.iter().any(|it| it.using == policy.using && it.check == policy.check);
                let mut conditions = policy.using.iter().chain(&policy.check);
                if !is_known && conditions.any(|it| depends_on_zone(it, table, new)) {
                    warnings.push(format!(
                        "policy \"{}\" uses UTC without aerodb.postgres_rules: use AT TIME ZONE",
                        policy.name
                    ));
                }
            }
        };
    for (key, table) in
        new.model.list_edited_tables(&old.model).into_iter().filter(|(_, it)| it.origin.is_some())
    {
        let known = old.model.tables.get(key).map(|it| it.policies.as_slice());
        review(&table.policies, known.unwrap_or_default(), Some(table));
    }
    review(&new.model.file_policies, &old.model.file_policies, None);
    for (key, policies) in &new.model.service_policies {
        let known = old.model.service_policies.get(key).map(Vec::as_slice);
        review(policies, known.unwrap_or_default(), None);
    }
    warnings
}
