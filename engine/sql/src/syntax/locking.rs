//! Parses `LOCK` and the locking clauses of queries, such as `FOR UPDATE`.

use sqlparser::ast;
use sqlparser::tokenizer::{Token, TokenWithSpan};

use super::tokens::{TokenCursor, tokenize_at};
use super::tree::QualifiedName;
use crate::base::SqlResult;
use crate::base::quoting::quote_string;
use crate::builtins::session::locks::LOCK_TABLE;
use crate::syntax::keywords::{LockMode, LockPolicy};

/// `sqlparser` lacks `FOR NO KEY UPDATE` and `FOR KEY SHARE`. They become `FOR UPDATE` and
/// `FOR SHARE`, with this as the first part of the name after `OF`.
const WEAKER_STRENGTH: &str = marker!("weaker strength");

/// The modes of `LOCK`, in the order of [`LockMode::ALL`].
const TABLE_MODES: [&str; 8] = [
    "access share mode",
    "row share mode",
    "row exclusive mode",
    "share update exclusive mode",
    "share mode",
    "share row exclusive mode",
    "exclusive mode",
    "access exclusive mode",
];

/// A locking clause for one table, or for all tables of its query.
#[derive(Clone, Debug)]
pub(crate) struct LockingClause {
    pub(crate) table: Option<String>,
    pub(crate) mode: LockMode,
    pub(crate) policy: LockPolicy,
}

impl LockingClause {
    /// Converts a clause that [`read_locking_clause`] has written. `name` follows its `OF`.
    pub(super) fn lower(clause: &ast::LockClause, name: Option<QualifiedName>) -> Self {
        let is_weaker = name
            .as_ref()
            .is_some_and(|name| name.schema.as_deref().unwrap_or(&name.name) == WEAKER_STRENGTH);
        // Row locks reuse the table lock modes that conflict in the same way. The arms are
        // `FOR KEY SHARE`, `FOR SHARE`, `FOR NO KEY UPDATE` and `FOR UPDATE`.
        let mode = match clause.lock_type {
            ast::LockType::Share if is_weaker => LockMode::AccessShare,
            ast::LockType::Share => LockMode::RowShare,
            ast::LockType::Update if is_weaker => LockMode::Exclusive,
            ast::LockType::Update => LockMode::AccessExclusive,
        };
        let policy = match clause.nonblock {
            None => LockPolicy::Wait,
            Some(ast::NonBlock::Nowait) => LockPolicy::NoWait,
            Some(ast::NonBlock::SkipLocked) => LockPolicy::SkipLocked,
        };
        let table = name.map(|name| name.name).filter(|table| table != WEAKER_STRENGTH);
        Self { table, mode, policy }
    }
}

/// Reads a locking clause, and returns tokens that `sqlparser` accepts, with one clause for each
/// table: `FOR UPDATE OF a, b` becomes `FOR UPDATE OF a FOR UPDATE OF b`.
pub(super) fn read_locking_clause(cursor: &mut TokenCursor<'_>) -> Option<Vec<Token>> {
    let marker = || Some(Token::make_word(WEAKER_STRENGTH, Some('"')));
    let strengths = ["for update", "for share", "for no key update", "for key share"];
    let (strength, marker) = match cursor.eat_any(&strengths)? {
        "for update" => ("UPDATE", None),
        "for share" => ("SHARE", None),
        "for no key update" => ("UPDATE", marker()),
        _ => ("SHARE", marker()),
    };
    let mut tables = Vec::new();
    while cursor.eat(if tables.is_empty() { "of" } else { "," }) {
        tables.push(Some(cursor.peek().clone()));
        cursor.advance();
    }
    if tables.is_empty() {
        // Without `OF`, write one clause that names no table.
        tables.push(None);
    }
    let policy = cursor.eat_any(&["nowait", "skip locked"]).unwrap_or_default();
    let mut tokens = Vec::new();
    for table in tables {
        tokens.extend(["FOR", strength].map(Token::make_keyword));

        // Write `OF marker.table`, `OF marker`, `OF table` or nothing.
        let separators = [Token::make_keyword("OF"), Token::Period];
        for (separator, part) in separators.into_iter().zip(marker.iter().chain(&table)) {
            tokens.extend([separator, part.clone()]);
        }
        tokens.extend(policy.split_whitespace().map(Token::make_keyword));
    }
    Some(tokens)
}

/// Rewrites `LOCK` as a query with a call for each table.
pub(super) fn rewrite_lock(mut cursor: TokenCursor<'_>) -> SqlResult<Vec<TokenWithSpan>> {
    let origin = cursor.position();
    cursor.expect("lock")?;
    cursor.eat("table");
    let tables = cursor.read_list(",", |cursor| {
        cursor.eat("only");
        let name = cursor.read_qualified();
        cursor.eat("*");
        name
    })?;
    let mut mode = LockMode::AccessExclusive as usize;
    if cursor.eat("in") {
        let found = TABLE_MODES.iter().position(|words| cursor.eat(words));
        mode = found.ok_or_else(|| cursor.reject("a lock mode"))?;
    }
    let policy = if cursor.eat("nowait") { LockPolicy::NoWait } else { LockPolicy::Wait };
    cursor.expect_end()?;
    let write_call = |table: &QualifiedName| {
        let schema = quote_string(table.schema.as_deref().unwrap_or_default());
        format!(
            "{LOCK_TABLE}({schema}, {}, {mode}, {}) is null",
            quote_string(&table.name),
            policy as usize
        )
    };
    let calls: Vec<String> = tables.iter().map(write_call).collect();
    // `pg_dump` names more tables than a result can have columns.
    tokenize_at(&format!("select array[{}]", calls.join(", ")), origin)
}
