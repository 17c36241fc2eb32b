//! The definition of a temporary table as bytes, in the format of [`pack_rows`].
//!
//! The first row has the owner, and a record of nulls that carries the names and types of the
//! columns. Each later row has one constraint, expression, counter ID, grant or query of a view,
//! after its tag.

use std::collections::BTreeMap;

use super::saved::SavedTable;
use super::serials::SerialColumn;
use super::{SerialColumns, TableProperties};
use crate::base::{SqlError, SqlResult, sqlstate};
use crate::catalog::temporary_definitions::{TEMPORARY_SCHEMA, TEMPORARY_TABLE_ID};
use crate::catalog::temporary_views::TemporaryView;
use crate::catalog::{ColumnDefinition, IndexDefinition, SqlTable, TableDefinition, TableField};
use crate::syntax::commands::table_grants::RowPrivilege;
use crate::syntax::keywords::{CheckOption, ColumnSource, IndexKind, IndexOptions, SerialKind};
use crate::value::SqlType;
use crate::value::SqlValue::{self, Bool, Int, Text};
use crate::value::wire::{pack_rows, unpack_rows};

/// The tags are part of the peer protocol, so they never change.
mod tag {
    pub(super) const NOT_NULL: i64 = 0;
    pub(super) const DEFAULT: i64 = 1;
    pub(super) const GENERATED: i64 = 2;
    pub(super) const SERIAL: i64 = 3;
    pub(super) const CHECK: i64 = 4;
    pub(super) const INDEX: i64 = 5;
    pub(super) const STANDALONE_INDEX: i64 = 6;
    pub(super) const GRANT: i64 = 7;
    pub(super) const VIEW: i64 = 8;
}

/// Each is written as its position.
const INDEX_KINDS: [IndexKind; 3] = [IndexKind::Plain, IndexKind::Unique, IndexKind::Primary];
/// Each is written as its position.
const SERIAL_KINDS: [SerialKind; 3] =
    [SerialKind::Serial, SerialKind::IdentityByDefault, SerialKind::IdentityAlways];
/// Each is written as its position.
const CHECK_OPTIONS: [CheckOption; 3] =
    [CheckOption::Absent, CheckOption::Local, CheckOption::Cascaded];

pub(super) fn pack_definition(table: &SqlTable, properties: &TableProperties) -> Vec<u8> {
    let text = |text: &str| SqlValue::text(text);
    let record = SqlValue::row(&table.row_type, vec![SqlValue::Null; table.width()]);
    let mut parts = vec![vec![text(&properties.owner), record]];
    for (at, column) in (0..).zip(&table.definition.columns) {
        if column.is_not_null {
            parts.push(vec![Int(tag::NOT_NULL), Int(at)]);
        }
        match &column.source {
            ColumnSource::Default(sql) => parts.push(vec![Int(tag::DEFAULT), Int(at), text(sql)]),
            ColumnSource::Generated(sql) => {
                parts.push(vec![Int(tag::GENERATED), Int(at), text(sql)]);
            }
            // An identity column of a temporary table is a `serial`.
            ColumnSource::Plain | ColumnSource::Identity(_) => {}
        }
    }
    for (at, serial) in &properties.serials {
        let kind = SERIAL_KINDS.iter().position(|kind| *kind == serial.kind).unwrap_or(0);
        parts.push(vec![
            Int(tag::SERIAL),
            Int(*at as i64),
            Int(kind as i64),
            Int(serial.counter_id),
        ]);
    }
    for (name, sql) in &table.definition.checks {
        parts.push(vec![Int(tag::CHECK), text(name), text(sql)]);
    }
    for index in &table.definition.indexes {
        let kind = INDEX_KINDS.iter().position(|kind| *kind == index.kind).unwrap_or(0);
        let mut part = vec![Int(tag::INDEX), text(&index.name), Int(kind as i64)];
        for field in &index.fields {
            if let TableField::Column(at) = field {
                part.push(Int(*at as i64));
            }
        }
        parts.push(part);
    }
    for (name, options) in &properties.standalone_indexes {
        let mut part = vec![Int(tag::STANDALONE_INDEX), text(name), Bool(options.is_hash)];
        part.extend(options.descending.iter().copied().map(Bool));
        parts.push(part);
    }
    for (position, privilege) in (0..).zip(&RowPrivilege::ALL) {
        let roles = properties.grantees.get(privilege).into_iter().flatten();
        parts.extend(roles.map(|role| vec![Int(tag::GRANT), Int(position), text(role)]));
    }
    if let Some(view) = &properties.view {
        let option = CHECK_OPTIONS.iter().position(|it| *it == view.check_option).unwrap_or(0);
        parts.push(vec![Int(tag::VIEW), text(&view.query), Int(option as i64)]);
    }
    let mut packed = Vec::new();
    pack_rows(&parts, &mut packed);
    packed
}

fn report_malformed() -> SqlError {
    error!(sqlstate::INTERNAL_ERROR, "the definition of a temporary table is malformed")
}

pub(super) fn unpack_definition(
    saved: &SavedTable,
) -> SqlResult<(TableDefinition, TableProperties)> {
    let parts = unpack_rows(&saved.definition)?;
    let Some([Text(owner), record]) = parts.first().map(Vec::as_slice) else {
        return Err(report_malformed());
    };
    let SqlType::Row(row_type) = record.natural_type() else { return Err(report_malformed()) };
    let columns = row_type.fields.iter().map(|(name, column_type)| ColumnDefinition {
        name: name.clone(),
        column_type: column_type.clone(),
        is_not_null: false,
        source: ColumnSource::Plain,
    });
    let mut table = TableDefinition {
        id: TEMPORARY_TABLE_ID,
        schema: TEMPORARY_SCHEMA.to_owned(),
        name: saved.name.clone(),
        columns: columns.collect(),
        declared_types: row_type.declared.clone(),
        ..TableDefinition::default()
    };
    let mut properties = TableProperties {
        serials: SerialColumns::new(),
        standalone_indexes: BTreeMap::new(),
        on_commit: saved.on_commit,
        owner: owner.to_string(),
        grantees: BTreeMap::new(),
        view: None,
    };
    for part in &parts[1..] {
        add_part(&mut table, &mut properties, part).ok_or_else(report_malformed)?;
    }
    Ok((table, properties))
}

/// Returns `None` if `part` is malformed.
fn add_part(
    table: &mut TableDefinition,
    properties: &mut TableProperties,
    part: &[SqlValue],
) -> Option<()> {
    let width = table.columns.len();
    let locate = |position: &SqlValue| match position {
        Int(at) => usize::try_from(*at).ok().filter(|at| *at < width),
        _ => None,
    };
    match part {
        [Int(tag::NOT_NULL), at] => table.columns[locate(at)?].is_not_null = true,
        [Int(tag::DEFAULT), at, Text(sql)] => {
            table.columns[locate(at)?].source = ColumnSource::Default(sql.to_string());
        }
        [Int(tag::GENERATED), at, Text(sql)] => {
            table.columns[locate(at)?].source = ColumnSource::Generated(sql.to_string());
        }
        [Int(tag::SERIAL), at, Int(kind), Int(counter_id)] => {
            let kind = *SERIAL_KINDS.get(*kind as usize)?;
            properties.serials.insert(locate(at)?, SerialColumn { kind, counter_id: *counter_id });
        }
        [Int(tag::CHECK), Text(name), Text(sql)] => {
            table.checks.push((name.to_string(), sql.to_string()));
        }
        [Int(tag::INDEX), Text(name), Int(kind), columns @ ..] => {
            let fields = columns.iter().map(|at| locate(at).map(TableField::Column));
            table.indexes.push(IndexDefinition {
                name: name.to_string(),
                fields: fields.collect::<Option<_>>()?,
                kind: *INDEX_KINDS.get(*kind as usize)?,
                is_partial: false,
            });
        }
        [Int(tag::STANDALONE_INDEX), Text(name), Bool(is_hash), keys @ ..] => {
            let descending = keys.iter().map(SqlValue::is_true).collect();
            let options = IndexOptions { is_hash: *is_hash, descending };
            properties.standalone_indexes.insert(name.to_string(), options);
        }
        [Int(tag::GRANT), Int(position), Text(role)] => {
            let privilege = *RowPrivilege::ALL.get(*position as usize)?;
            properties.grantees.entry(privilege).or_default().insert(role.to_string());
        }
        [Int(tag::VIEW), Text(query), Int(option)] => {
            let check_option = *CHECK_OPTIONS.get(*option as usize)?;
            properties.view = Some(TemporaryView { query: query.to_string(), check_option });
        }
        _ => return None,
    }
    Some(())
}
