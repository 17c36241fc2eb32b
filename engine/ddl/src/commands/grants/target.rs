//! The kinds of objects that `GRANT` and `REVOKE` can name.

use aerodb_sql::{FullName, SqlResult};

use crate::model::is_key;
use crate::syntax::cursor::StatementCursor;

/// What follows `ON`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum GrantTarget {
    Database,
    Schema,
    /// A table, view or sequence.
    Table,
    AllTables,
    Sequence,
    AllSequences,
    /// A function or procedure.
    Function,
    AllFunctions,
    AllProcedures,
    /// A type or domain.
    Type,
    Language,
}

const KEYWORDS: [(&str, GrantTarget); 14] = [
    ("database", GrantTarget::Database),
    ("schema", GrantTarget::Schema),
    ("table", GrantTarget::Table),
    ("all tables in schema", GrantTarget::AllTables),
    ("sequence", GrantTarget::Sequence),
    ("all sequences in schema", GrantTarget::AllSequences),
    ("function", GrantTarget::Function),
    ("procedure", GrantTarget::Function),
    ("routine", GrantTarget::Function),
    ("all functions in schema", GrantTarget::AllFunctions),
    ("all routines in schema", GrantTarget::AllFunctions),
    ("all procedures in schema", GrantTarget::AllProcedures),
    ("type", GrantTarget::Type),
    ("domain", GrantTarget::Type),
];

impl GrantTarget {
    /// Reads the keywords before the names of the objects.
    pub(super) fn read(cursor: &mut StatementCursor<'_>) -> SqlResult<Self> {
        let mut ahead = *cursor;
        // A table can have one of these names.
        if ahead.eat_any(&["language", "large object", "parameter", "tablespace"]).is_some()
            && ahead.eat_any(&["to", "from", ",", "."]).is_none()
        {
            if cursor.eat("language") {
                return Ok(Self::Language);
            }
            let alternative = "Remove the statement; clients cannot use such objects.";
            return Err(cursor.refuse_next(alternative));
        }
        for (keywords, target) in KEYWORDS {
            if cursor.eat(keywords) {
                return Ok(target);
            }
        }
        Ok(Self::Table)
    }

    /// Whether the names in the statement are those of schemas.
    pub(super) fn names_schemas(self) -> bool {
        matches!(
            self,
            Self::Schema
                | Self::AllTables
                | Self::AllSequences
                | Self::AllFunctions
                | Self::AllProcedures
        )
    }

    pub(super) fn covers_tables(self) -> bool {
        matches!(self, Self::Table | Self::AllTables)
    }

    /// The schema that a name in the statement denotes or belongs to.
    pub(super) fn find_schema(self, key: &FullName) -> &str {
        let FullName { schema, name } = key;
        if self.names_schemas() { name } else { schema }
    }

    /// Whether a name in the statement includes the table `schema.table`.
    pub(super) fn covers_table(self, key: &FullName, schema: &str, table: &str) -> bool {
        match self {
            Self::Table => is_key(key, schema, table),
            Self::AllTables => self.find_schema(key) == schema,
            _ => false,
        }
    }
}
