//! Decides whether rows that were saved under one definition of a table can be restored under
//! another. Restores write stored rows as they are, without defaults, conversions or checks.

use std::collections::BTreeMap;

use aerodb_proto::{Collection, SqlColumnSource, SqlTableSchema};
use aerodb_sql::base::lexer::{LexemeKind, take_lexeme};
use aerodb_sql::catalog::names::{quote_always, quote_string};
use aerodb_sql::{SqlCatalog, SqlType};
use serde::{Deserialize, Serialize};

use super::tables::ID_FIELD;
use crate::catalog::column_changes::follow_field;
use crate::catalog::field_access::name_field;
use crate::document::order::list_sql_columns;

/// The code of the refusal of a restore whose rows do not fit the current definitions.
pub const DEFINITIONS_DIFFER: &str = "definitions_differ";
/// The prefix of the generated triggers that enforce constraints.
const CONSTRAINT_TRIGGER: &str = "create trigger \"!";

/// The columns, primary key and constraints under which a table's rows were stored.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct RowLayout {
    columns: Vec<LayoutColumn>,
    primary_key: Vec<String>,
    /// The name and the definition of each constraint that a restore does not check.
    constraints: Vec<(String, String)>,
    /// The definitions of the foreign keys that are native references. One becomes a constraint
    /// when the partitions of its target become tables.
    references: Vec<String>,
    /// For a backup: the ID and the creation time of the collection, and the backup's revision.
    origin: Option<(u32, u64, u64)>,
    /// The names of the saved columns that are known to have been dropped.
    #[serde(skip)]
    dropped: Vec<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct LayoutColumn {
    name: String,
    field: String,
    sql_type: String,
    stores_integer_id: bool,
    is_not_null: bool,
    has_default: bool,
    /// The expression of a generated column.
    generation: Option<String>,
    enum_labels: Vec<String>,
}

/// The names that columns have now, by their earlier names.
type RenamedColumns<'a> = BTreeMap<&'a str, &'a str>;

impl RowLayout {
    /// The layout of `table`, or `None` if it defines no table, as when SQL has only added
    /// triggers to a collection.
    pub fn of(table: Option<&SqlTableSchema>) -> Option<Self> {
        let table = table.filter(|table| table.defines_table())?;
        let columns = table.columns.iter().map(|column| LayoutColumn {
            name: column.name.clone(),
            field: name_field(column).clone(),
            sql_type: column.sql_type.clone(),
            stores_integer_id: column.stores_integer_id,
            is_not_null: column.not_null,
            has_default: column.source() != SqlColumnSource::Plain,
            generation: (column.source() == SqlColumnSource::Generated)
                .then(|| column.expression.clone()),
            enum_labels: column.enum_labels.clone(),
        });
        let checks = table.checks.iter().map(|it| (it.name.clone(), it.expression.clone()));
        let keys = table.foreign_keys.iter().filter(|key| !key.has_reference).map(|key| {
            let mut link = format!("{} -> {}", key.columns.join(", "), key.collection);
            // These collations decide which rows match.
            let columns = table.columns.iter().filter(|it| key.columns.contains(&it.name));
            let collations = columns.filter_map(|column| column.named_collation.as_ref());
            for collation in collations.filter(|it| it.is_nondeterministic) {
                link += &format!(" collate \"{}\"", collation.locale);
            }
            (key.name.clone(), link)
        });
        let native = table.translation.as_ref().and_then(|it| it.table.as_ref());
        let references = native.into_iter().flat_map(|it| &it.references).filter_map(|reference| {
            let column = table.columns.iter().find(|it| *name_field(it) == reference.field)?;
            Some(format!("{} -> {}", column.name, reference.collection))
        });
        let triggers = table.triggers.iter().filter_map(|source| {
            let (name, _) = source.strip_prefix(CONSTRAINT_TRIGGER)?.split_once('"')?;
            Some((name.to_owned(), name.to_owned()))
        });
        Some(Self {
            columns: columns.collect(),
            primary_key: table.primary_key.clone(),
            constraints: checks.chain(keys).chain(triggers).collect(),
            references: references.collect(),
            ..Self::default()
        })
    }

    /// The layout for a copy of the rows of `collection`. A reference stores a key such as a number
    /// as a string, which only `text` accepts without that reference.
    pub fn for_copy(collection: &Collection) -> Option<Self> {
        const TYPES: [&str; 5] = ["boolean", "double precision", "numeric", "real", "timestamp"];
        let mut layout = Self::of(collection.sql_table.as_deref())?;
        let references = collection.indexes.iter().filter(|index| index.reference.is_some());
        for field in references.flat_map(|index| &index.fields).filter(|it| it.path != ID_FIELD) {
            if let Some(column) = layout.columns.iter_mut().find(|it| it.field == field.path)
                && TYPES.iter().any(|name| column.sql_type.starts_with(name))
            {
                "text".clone_into(&mut column.sql_type);
            }
        }
        Some(layout)
    }

    /// The layout of `collection` in a backup at `revision`.
    pub fn of_backup(collection: &Collection, revision: u64) -> Option<Self> {
        let origin = Some((collection.id, collection.created_ms, revision));
        Some(Self { origin, ..Self::of(collection.sql_table.as_deref())? })
    }

    /// Records the saved columns whose fields can belong to other columns of `collection`. If it is
    /// the one that was backed up, these were dropped or renamed since. In another collection, they
    /// have a different field, as `_name` does next to `name`.
    pub fn note_replaced_columns(&mut self, collection: &Collection) {
        let Some((id, created_ms, revision)) = self.origin else { return };
        let is_same_collection = (id, created_ms) == (collection.id, collection.created_ms);
        let is_replaced = |saved: &&LayoutColumn| {
            let field = saved.field.as_str();
            if is_same_collection {
                return follow_field(collection, field, revision) != Some(field);
            }
            // A primary key that becomes deferrable leaves the ID, and is converted.
            field != ID_FIELD
                && list_sql_columns(collection)
                    .iter()
                    .any(|it| it.name == saved.name && name_field(it).as_str() != field)
        };
        let replaced = self.columns.iter().filter(is_replaced);
        self.dropped = replaced.map(|column| column.name.clone()).collect();
    }

    /// Updates this saved layout with the columns that were added, renamed or dropped since
    /// `revision`, because the saved rows are converted in the same way when they are read.
    /// `current` is the present layout of `collection`.
    pub(crate) fn follow_changes(
        &mut self,
        current: &Self,
        collection: &Collection,
        revision: u64,
    ) {
        for mut column in std::mem::take(&mut self.columns) {
            if let Some(field) = follow_field(collection, &column.field, revision) {
                column.field = field.to_owned();
                self.columns.push(column);
            } else {
                self.dropped.push(column.name);
            }
        }
        let added = current
            .columns
            .iter()
            .filter(|it| was_added_with_default(collection, &it.field, revision));
        self.columns.extend(added.filter(|it| it.generation.is_none()).cloned());
    }

    /// If `table` has the same primary key but defers it, describes the rows of a backup as they
    /// are written to it: the key is then stored in ordinary fields instead of the document ID.
    pub fn adopt_deferrable_key(&mut self, table: &SqlTableSchema) {
        if self.primary_key.is_empty() || list_deferrable_key(table) != self.primary_key {
            return;
        }
        self.primary_key.clear();
        if let Some(saved) = self.columns.iter_mut().find(|it| it.field == ID_FIELD)
            && let Some(current) = table.columns.iter().find(|it| it.name == saved.name)
        {
            saved.field.clone_from(name_field(current));
            saved.stores_integer_id = current.stores_integer_id;
            saved.is_not_null = true;
        }
    }

    /// The statements that create the table `name` for a copy of these rows. It has their columns
    /// and primary key, and no other constraint, so that every row fits. No client can use it,
    /// because it lacks the policies of the original.
    pub fn render_copy(&self, name: &str, catalog: &SqlCatalog) -> String {
        let table = format!("public.{}", quote_always(name));
        let mut elements = Vec::new();
        let mut options = String::new();
        for column in &self.columns {
            let name = quote_always(&column.name);
            elements.push(format!("{name} {}", column.choose_copied_type(catalog)));
            if column.stores_integer_id && column.field != ID_FIELD {
                options +=
                    &format!("alter table {table} alter {name} set (aerodb.stored_as = 'id');\n");
            }
        }
        if !self.primary_key.is_empty() {
            let key: Vec<_> = self.primary_key.iter().map(|name| quote_always(name)).collect();
            elements.push(format!("primary key ({})", key.join(", ")));
        }
        format!(
            "create table {table} ({}) with (aerodb.collection = {});\n{options}\
             revoke all on {table} from public, anon, authenticated;",
            elements.join(", "),
            quote_string(name)
        )
    }

    /// Whether this layout stores rows as `saved` does, like a table from [`Self::render_copy`].
    pub(crate) fn is_copy_of(&self, saved: &Self) -> bool {
        let mut pairs = self.columns.iter().zip(&saved.columns);
        self.primary_key == saved.primary_key
            && self.constraints.is_empty()
            && self.columns.len() == saved.columns.len()
            && pairs.all(|(own, saved)| {
                own.field == saved.field && own.stores_integer_id == saved.stores_integer_id
            })
    }

    fn find(&self, field: &str) -> Option<&LayoutColumn> {
        self.columns.iter().find(|column| column.field == field)
    }

    /// Describes why rows saved under this layout cannot be restored under `current`. Returns
    /// `None` if the layouts are compatible.
    pub fn describe_difference(&self, current: &Self) -> Option<String> {
        let (mut differences, mut renamed) = (Vec::new(), RenamedColumns::new());
        for saved in &self.columns {
            let name = &saved.name;
            match current.find(&saved.field) {
                Some(column) => drop(renamed.insert(name, &column.name)),
                None => differences.push(format!("column \"{name}\" was dropped or renamed")),
            }
        }
        for column in &current.columns {
            let saved = self.find(&column.field);
            let change = if self.dropped.contains(&column.name) {
                Some("was replaced by another column of that name".to_owned())
            } else {
                column.describe_change(saved, &renamed)
            };
            differences.extend(change.map(|it| format!("column \"{}\" {it}", column.name)));
        }
        let saved_key = self.primary_key.iter().map(String::as_str);
        let renamed_key = saved_key.map(|name| renamed.get(name).copied().unwrap_or(name));
        if !renamed_key.eq(current.primary_key.iter().map(String::as_str)) {
            differences.push("the primary key was changed".to_owned());
        }
        for (name, definition) in &current.constraints {
            let mut satisfied = self.constraints.iter().map(|it| &it.1).chain(&self.references);
            if !satisfied.any(|saved| is_same_sql(saved, definition, &renamed)) {
                differences.push(format!("constraint \"{name}\" was added or changed"));
            }
        }
        (!differences.is_empty()).then(|| differences.join(", "))
    }
}

impl LayoutColumn {
    /// The saved type. If that no longer exists or has lost a label, a type for its stored values.
    fn choose_copied_type(&self, catalog: &SqlCatalog) -> &str {
        let current = catalog.parse_type(&self.sql_type).ok();
        let has_labels = |sql_type: &SqlType| match sql_type.element().unwrap_or(sql_type) {
            SqlType::Enum(found) => self.enum_labels.iter().all(|it| found.labels.contains(it)),
            _ => self.enum_labels.is_empty(),
        };
        if current.as_ref().is_some_and(has_labels) {
            &self.sql_type
        } else if self.enum_labels.is_empty() {
            "jsonb"
        } else if self.sql_type.ends_with("[]") {
            "text[]"
        } else {
            "text"
        }
    }

    /// Describes why values of the `saved` column are incompatible with this one, if they are.
    /// `saved` is `None` for a column that was added later, which reads as null in the saved rows.
    fn describe_change(
        &self,
        saved: Option<&Self>,
        renamed: &RenamedColumns<'_>,
    ) -> Option<String> {
        let Some(saved) = saved else {
            return (self.has_default || self.is_not_null).then(|| "was added".to_owned());
        };
        let has_same_generation = self.generation.as_ref().is_none_or(|expression| {
            saved.generation.as_ref().is_some_and(|it| is_same_sql(it, expression, renamed))
        });
        if saved.sql_type != self.sql_type {
            Some(format!("was changed from {} to {}", saved.sql_type, self.sql_type))
        } else if let Some(label) =
            saved.enum_labels.iter().find(|it| !self.enum_labels.contains(it))
        {
            Some(format!("has lost the enum label \"{label}\""))
        } else if saved.stores_integer_id != self.stores_integer_id {
            Some("has gained or lost a key".to_owned())
        } else if !has_same_generation {
            Some("has another generation expression".to_owned())
        } else {
            (self.is_not_null && !saved.is_not_null).then(|| "was made NOT NULL".to_owned())
        }
    }
}

/// The columns of the primary key of `table`, or none if that is not deferrable.
pub(crate) fn list_deferrable_key(table: &SqlTableSchema) -> Vec<&str> {
    let indexes = table.declaration.iter().flat_map(|declaration| &declaration.indexes);
    let primary = indexes.filter(|it| it.is_primary && table.deferrable.contains_key(&it.name));
    primary.flat_map(|index| &index.keys).map(|key| key.source.as_str()).collect()
}

/// Whether `field` was added after `revision` with a default that also applies to older rows.
fn was_added_with_default<'a>(
    collection: &'a Collection,
    mut field: &'a str,
    revision: u64,
) -> bool {
    // Follow renames backward to the change that added the column, which has an empty `from`.
    let changes = collection.column_changes.iter().rev();
    for change in changes.filter(|it| it.revision > revision && it.first_revision <= revision) {
        if change.to == field {
            if change.from.is_empty() {
                return !change.value.is_empty();
            }
            field = &change.from;
        }
    }
    false
}

/// Whether two expressions differ at most in the names of renamed columns.
fn is_same_sql(saved: &str, current: &str, renamed: &RenamedColumns<'_>) -> bool {
    list_lexemes(saved, renamed) == list_lexemes(current, &RenamedColumns::new())
}

/// The lexemes of an expression, with its names unquoted and renamed.
fn list_lexemes<'a>(mut sql: &'a str, renamed: &RenamedColumns<'a>) -> Vec<&'a str> {
    let mut lexemes = Vec::new();
    while let Some(lexeme) = take_lexeme(&mut sql) {
        if matches!(lexeme.kind, LexemeKind::Word | LexemeKind::QuotedName) {
            let name = lexeme.content();
            lexemes.push(renamed.get(name).copied().unwrap_or(name));
        } else if !lexeme.kind.is_blank() {
            lexemes.push(lexeme.text);
        }
    }
    lexemes
}
