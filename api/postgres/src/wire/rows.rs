//! Describes the columns of a result, and converts its values.

use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::value::wire::{ValueEncoder, WireColumn, WireFormat, WireType};
use aerodb_sql::{
    DeclaredType, RowType, SessionZone, SqlError, SqlResult, SqlType, SqlValue, SystemCatalog,
};
use pgwire::messages::data::{FieldDescription, RowDescription};

use super::errors::report_violation;
use crate::limits::CONNECTION_MEMORY_BYTES_MAX;

/// Whether each column or parameter is text or binary. As in `Bind`, an empty list means that all
/// are text, and a single entry applies to all.
#[derive(Clone, Default)]
pub(crate) struct FormatList(Vec<WireFormat>);

impl FormatList {
    pub(crate) fn for_all(format: WireFormat) -> Self {
        Self(vec![format])
    }

    /// Reads the format codes for `count` values.
    pub(crate) fn parse(codes: &[i16], count: usize) -> SqlResult<Self> {
        if codes.len() > 1 && codes.len() != count {
            let message = format!("bind message has {} formats for {count} values", codes.len());
            return Err(report_violation(message));
        }
        let formats = codes.iter().map(|code| match code {
            0 => Ok(WireFormat::Text),
            1 => Ok(WireFormat::Binary),
            _ => Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("unsupported format code: {code}"),
            )),
        });
        formats.collect::<SqlResult<_>>().map(Self)
    }

    pub(crate) fn get(&self, position: usize) -> WireFormat {
        self.0.get(position).or(self.0.first()).copied().unwrap_or(WireFormat::Text)
    }

    pub(crate) fn has_binary(&self) -> bool {
        self.0.contains(&WireFormat::Binary)
    }
}

/// The columns of a result.
pub(crate) struct ResultColumns {
    pub(crate) row_type: Arc<RowType>,
    /// The OID, length and modifier of each column type.
    pub(crate) wire_types: Vec<WireType>,
    /// The table column that each one copies. Empty if none is known.
    origins: Vec<Option<WireColumn>>,
    /// The composite types inside other rows, looked up in advance. The catalog compares row types
    /// by pointer, so it cannot identify the copies that arrive in a result from the leader.
    nested_types: Vec<(SqlType, WireType)>,
}

/// Returns the row type of a composite type, or of the elements of an array of one.
fn find_row_type(value_type: &SqlType) -> Option<&RowType> {
    match value_type {
        SqlType::Array(element) => find_row_type(element),
        SqlType::Row(row_type) => Some(row_type.as_ref()),
        _ => None,
    }
}

/// Looks up the OIDs of the composite types that are nested in composite columns, at any depth.
fn identify_nested_types(
    columns: &RowType,
    catalog: &dyn SystemCatalog,
) -> Vec<(SqlType, WireType)> {
    let mut pending: Vec<_> =
        columns.fields().iter().filter_map(|(_, column_type)| find_row_type(column_type)).collect();
    let mut types = Vec::new();
    while let Some(row_type) = pending.pop() {
        for (_, field_type) in row_type.fields() {
            if let Some(nested) = find_row_type(field_type) {
                let wire_type = catalog.identify_type(field_type, &DeclaredType::default());
                types.push((field_type.clone(), wire_type));
                pending.push(nested);
            }
        }
    }
    types
}

impl ResultColumns {
    /// Looks up the type OIDs of the columns in `row_type`.
    pub(crate) fn identify(
        row_type: &Arc<RowType>,
        origins: Vec<Option<WireColumn>>,
        catalog: &dyn SystemCatalog,
    ) -> Arc<Self> {
        let types = row_type.fields().iter().zip(row_type.declared_types());
        let wire_types =
            types.map(|((_, resolved), declared)| catalog.identify_type(resolved, declared));
        Arc::new(Self {
            row_type: row_type.clone(),
            wire_types: wire_types.collect(),
            origins,
            nested_types: identify_nested_types(row_type, catalog),
        })
    }

    /// Builds the `RowDescription` message.
    pub(crate) fn describe(&self, formats: &FormatList) -> RowDescription {
        let columns = self.row_type.fields().iter().zip(&self.wire_types).enumerate();
        let fields = columns.map(|(position, ((name, _), wire_type))| {
            let WireType { oid, length, modifier, .. } = *wire_type;
            let format = formats.get(position) as i16;
            let origin = self.origins.get(position).copied().flatten().unwrap_or_default();
            let table = origin.table_oid.cast_signed();
            FieldDescription::new(name.clone(), table, origin.number, oid, length, modifier, format)
        });
        RowDescription::new(fields.collect())
    }
}

/// Encodes the values of a result.
pub(crate) struct RowEncoder {
    pub(crate) formats: FormatList,
    pub(crate) zone: SessionZone,
    /// The source of the OIDs that binary arrays and rows contain. `None` if all formats are text.
    pub(crate) binary_types: Option<(Arc<ResultColumns>, Arc<dyn SystemCatalog>)>,
}

impl RowEncoder {
    /// Calls `write` with the position, the codec and the value of each column.
    pub(crate) fn encode_each(
        &self,
        row_type: &RowType,
        row: &[SqlValue],
        output: &mut Vec<u8>,
        mut write: impl FnMut(usize, &ValueEncoder<'_>, &SqlValue, &mut Vec<u8>) -> SqlResult<()>,
    ) -> SqlResult<()> {
        let binary_types = self.binary_types.as_ref();
        // The binary format of an array or row contains the type OIDs of its elements.
        let identify = |resolved: &SqlType, declared: &DeclaredType| {
            let Some((columns, catalog)) = binary_types else { return WireType::UNKNOWN };
            let nested = columns.nested_types.iter().find(|(known, _)| known == resolved);
            nested.map_or_else(
                || catalog.identify_type(resolved, declared),
                |(_, wire_type)| *wire_type,
            )
        };
        for (position, ((_, value_type), value)) in row_type.fields().iter().zip(row).enumerate() {
            let codec = ValueEncoder {
                value_type,
                declared: &row_type.declared_types()[position],
                wire_type: binary_types
                    .map_or(WireType::UNKNOWN, |(columns, _)| columns.wire_types[position]),
                format: self.formats.get(position),
                zone: &self.zone,
                identify: &identify,
            };
            write(position, &codec, value, output)?;
            check_row_size(output.len())?;
        }
        Ok(())
    }

    /// Appends the body of a `DataRow`, which is also a row of binary `COPY`.
    pub(crate) fn encode(
        &self,
        row_type: &RowType,
        row: &[SqlValue],
        output: &mut Vec<u8>,
    ) -> SqlResult<()> {
        output.extend_from_slice(&(row_type.fields().len() as u16).to_be_bytes());
        self.encode_each(row_type, row, output, |_, codec, value, output| {
            codec.encode_field(value, output)
        })
    }
}

/// Limits the size of an encoded row. Columns can share one large value, so the memory limit of the
/// query does not bound it.
pub(crate) fn check_row_size(bytes: usize) -> SqlResult<()> {
    // Any stored row fits, also if its `bytea` values are in hexadecimal.
    const ROW_BYTES_MAX: usize = CONNECTION_MEMORY_BYTES_MAX / 4 * 3;
    if bytes > ROW_BYTES_MAX {
        let message = format!("a row of the result exceeds row_bytes_max ({ROW_BYTES_MAX})");
        return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
    }
    Ok(())
}
