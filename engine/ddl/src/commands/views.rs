//! `CREATE`, `ALTER` and `DROP VIEW`, and the privileges on views.

use aerodb_sql::base::sqlstate;
use aerodb_sql::catalog::names::{CatalogObject, ObjectRename};
use aerodb_sql::{FullName, SqlError, SqlResult};

use super::annotations::OptionChange;
use super::reader::DefinitionReader;
use super::script::shift_error;
use super::type_changes::read_new_key;
use crate::model::grants::GrantObject;
use crate::model::roles::SERVICE_ROLE;
use crate::model::{
    AnnotationKind, ModelView, ObjectName, ObjectPart, describe_key, report_duplicate_relation,
    report_missing_relation,
};
use crate::rendering::{quote_key, quote_name};
use crate::syntax::cursor::{START, StatementCursor, advance_position, advise, exceed, refuse};
use crate::syntax::options::parse_switch;

/// The maximum number of views in a cluster.
const VIEWS_MAX: usize = 1_000;
const CHECK_OPTIONS: [&str; 3] =
    ["with check option", "with local check option", "with cascaded check option"];

/// Reads a list of options, and sets or resets them in `view`.
fn read_options(
    cursor: &mut StatementCursor<'_>,
    view: &mut ModelView,
    is_set: bool,
) -> SqlResult<()> {
    let options = cursor.read_group(|cursor| {
        let start = *cursor;
        let name = cursor.read_name()?;
        let value = if cursor.eat("=") { cursor.take_until(&[","]) } else { "true" };
        let value = value.trim_matches(['\'', '"']).to_ascii_lowercase();
        match (name.as_str(), parse_switch(&value)) {
            ("security_invoker", Some(is_on)) => view.is_invoker = is_set && is_on,
            ("check_option", _) if !is_set || matches!(&*value, "local" | "cascaded") => {
                view.has_check_option = is_set;
                view.is_check_local = value == "local";
            }
            // A view that runs with its owner's rights is always a security barrier here.
            ("security_barrier", Some(_)) => {}
            _ => {
                let message = format!("invalid view option {name} = {value}");
                let error = SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message);
                return Err(start.locate(advise(error, "Set security_invoker to on or off.")));
            }
        }
        Ok(())
    });
    options.map(drop)
}

fn report_other_kind(key: &FullName) -> SqlError {
    SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a view", describe_key(key)))
}

impl DefinitionReader {
    /// Reads what follows `CREATE [OR REPLACE] VIEW`.
    pub(super) fn create_view(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        replaces: bool,
    ) -> SqlResult<()> {
        let key = cursor.read_key()?;
        self.require_own_schema(&key.schema)?;
        let columns = cursor.is_at("(").then(|| cursor.read_group(StatementCursor::read_name));
        let columns = columns.transpose()?.unwrap_or_default();
        let mut view = ModelView { columns, ..ModelView::default() };
        self.remove_annotation(&key, ObjectPart::WHOLE, AnnotationKind::Options);
        if cursor.eat("with") {
            self.annotate_options(*cursor, &key, ObjectPart::WHOLE, OptionChange::Set)?;
            read_options(cursor, &mut view, true)?;
        }
        cursor.expect("as")?;
        let position = advance_position(START, &cursor.text[..cursor.offset()]);
        let written = cursor.take_until(&CHECK_OPTIONS);
        view.is_check_local |= cursor.is_at("with local check option");
        view.has_check_option |= cursor.eat_any(&CHECK_OPTIONS).is_some();
        cursor.expect_end()?;

        let existing = if replaces { self.model.views().get(&key).cloned() } else { None };
        if existing.is_none() && self.model.has_relation(&key) {
            return Err(if replaces {
                report_other_kind(&key)
            } else {
                report_duplicate_relation(&key)
            });
        }
        if existing.is_none() && self.model.views().len() >= VIEWS_MAX {
            return Err(exceed("views_max", VIEWS_MAX));
        }
        self.spend(written.len() / 16)?;
        // Fix the query's columns now, so that `*` does not pick up those added later.
        let pinned = self.compile()?.catalog().pin_view_query(written);
        view.query = pinned.map_err(|error| shift_error(error, position))?;
        if let Some(existing) = existing {
            view.grants = existing.grants;
            let added = self.list_added_columns(&key, &view)?;
            return self.add_objects(&added, |reader| reader.replace_view(&key, view));
        }
        view.grants = self.list_initial_table_grants(&key.schema);
        view.grants.remove_if(|grant| grant.role == SERVICE_ROLE);
        self.compile()?.add_view(&view.encode(&key)).map_err(|mut error| {
            error.position = None;
            error
        })?;
        if !view.is_invoker && key.schema == "public" {
            let message = format!(
                "view {} has no security_invoker, so the roles that can read it bypass the \
                 row-level security of its tables",
                key.name
            );
            self.notify("warning", message);
        }
        self.model.objects.views_mut().insert(key, view);
        Ok(())
    }

    /// Reads what follows `CREATE [OR REPLACE] RECURSIVE VIEW`, which is short for a recursive CTE.
    pub(super) fn create_recursive_view(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        replaces: bool,
    ) -> SqlResult<()> {
        let key = cursor.read_key()?;
        let columns = cursor.take_group()?;
        let options = cursor.eat("with").then(|| cursor.take_group()).transpose()?;
        let options = options.map(|it| format!("with ({it})")).unwrap_or_default();
        cursor.expect("as")?;
        let name = quote_name(&key.name);
        let query = cursor.take_until(&[]);
        let statement = format!(
            "create {}view {} {options} as with recursive {name} ({columns}) as ({query}) \
             select {columns} from {name}",
            if replaces { "or replace " } else { "" },
            quote_key(&key)
        );
        self.apply_plain(&statement).map_err(|mut error| {
            error.position = None;
            error
        })
    }

    /// The columns that the view `key` gains when `view` replaces it.
    fn list_added_columns(
        &mut self,
        key: &FullName,
        view: &ModelView,
    ) -> SqlResult<Vec<CatalogObject>> {
        let catalog = self.compile()?.catalog();
        let known = catalog.view(&key.schema, &key.name).map_or(0, |it| it.row_type.fields().len());
        let query = catalog.bind_query_names(&view.query)?;
        let names = view.columns.iter().chain(query.outputs().iter().skip(view.columns.len()));
        Ok(names.skip(known).map(|name| CatalogObject::column(key, name)).collect())
    }

    /// As in PostgreSQL, a replacement can only add columns at the end.
    fn replace_view(&mut self, key: &FullName, view: ModelView) -> SqlResult<()> {
        let before = self.compile()?.catalog().view(&key.schema, &key.name).cloned();
        self.model.objects.views_mut().insert(key.clone(), view);
        self.is_stale = true;
        let compiled = self.compile()?;
        let Some(after) = compiled.catalog().view(&key.schema, &key.name) else {
            // The query was valid before, so a missing relation means that it reads itself.
            let problem = compiled.find_view_problem(&key.schema, &key.name);
            let mut error = problem
                .filter(|it| it.code != sqlstate::UNDEFINED_TABLE)
                .cloned()
                .unwrap_or_else(|| {
                    SqlError::new(
                        sqlstate::INVALID_OBJECT_DEFINITION,
                        format!("view \"{}\" would read itself", key.name),
                    )
                });
            error.position = None;
            return Err(error);
        };
        if before.is_some_and(|it| !after.row_type.fields().starts_with(it.row_type.fields())) {
            let message = format!("cannot drop, rename or retype the columns of view {}", key.name);
            return Err(advise(
                SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message),
                "Drop the view and create it.",
            ));
        }
        Ok(())
    }

    /// Reads what follows `ALTER VIEW`.
    pub(super) fn alter_view(&mut self, cursor: &mut StatementCursor<'_>) -> SqlResult<()> {
        let is_optional = cursor.eat("if exists");
        let key = cursor.read_key()?;
        if self.model.views().contains_key(&key) {
            return self.change_view(cursor, &key);
        }
        cursor.take_until(&[]);
        self.skip_missing_view(&key, is_optional)
    }

    fn skip_missing_view(&mut self, key: &FullName, is_optional: bool) -> SqlResult<()> {
        if self.model.has_relation(key) {
            return Err(report_other_kind(key));
        }
        self.fail_unless(is_optional, report_missing_relation(key))
    }

    /// Reads the action of `ALTER VIEW`, or of `ALTER TABLE` on a view.
    pub(super) fn change_view(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        key: &FullName,
    ) -> SqlResult<()> {
        let mut view = self.model.views().get(key).ok_or_else(|| report_other_kind(key))?.clone();
        let mut new_key = key.clone();
        let mut rename = None;
        if let Some(change) = OptionChange::read(cursor) {
            self.annotate_options(*cursor, key, ObjectPart::WHOLE, change)?;
            read_options(cursor, &mut view, change == OptionChange::Set)?;
        } else if let Some(renamed) = read_new_key(cursor, key)? {
            self.require_own_schema(&renamed.schema)?;
            if self.model.has_relation(&renamed) {
                return Err(report_duplicate_relation(&renamed));
            }
            rename = Some(ObjectRename {
                from: CatalogObject::Relation(key.clone()),
                to: CatalogObject::Relation(renamed.clone()),
            });
            new_key = renamed;
        } else if cursor.eat_any(&["rename column", "rename"]).is_some() {
            let from = cursor.read_name()?;
            cursor.expect("to")?;
            let compiled = self.compile()?.catalog().view(&key.schema, &key.name);
            let fields = compiled.into_iter().flat_map(|it| it.row_type.fields());
            view.columns = fields.map(|(name, _)| name.clone()).collect();
            let to = cursor.read_name()?;
            if view.columns.contains(&to) {
                let message = format!("column \"{to}\" already exists");
                return Err(SqlError::new(sqlstate::DUPLICATE_COLUMN, message));
            }
            let missing = || {
                SqlError::new(
                    sqlstate::UNDEFINED_COLUMN,
                    format!("column \"{from}\" does not exist"),
                )
            };
            let column = view.columns.iter_mut().find(|it| **it == from).ok_or_else(missing)?;
            rename = Some(ObjectRename {
                from: CatalogObject::column(key, &from),
                to: CatalogObject::column(key, &to),
            });
            *column = to;
        } else {
            return self.change_owner(cursor, &ObjectName::Relation(key.clone()));
        }
        let store = |reader: &mut Self| {
            reader.model.objects.views_mut().remove(key);
            reader.model.objects.views_mut().insert(new_key, view);
            reader.is_stale = true;
            Ok(())
        };
        match rename {
            Some(rename) => self.rename_object(&rename, store),
            None => store(self),
        }
    }

    pub(super) fn drop_views(
        &mut self,
        keys: &[FullName],
        is_optional: bool,
        cascades: bool,
    ) -> SqlResult<()> {
        let mut dropped = Vec::new();
        for key in keys {
            if self.model.views().contains_key(key) {
                dropped.push(key);
            } else {
                self.skip_missing_view(key, is_optional)?;
            }
        }
        self.drop_relations("view", &dropped, cascades)
    }

    /// The views in the schemas of `ALL TABLES IN SCHEMA`.
    pub(super) fn list_views(&self, schemas: &[FullName]) -> Vec<FullName> {
        let is_listed = |key: &&FullName| {
            schemas.iter().any(|FullName { name: schema, .. }| *schema == key.schema)
        };
        self.model.views().keys().filter(is_listed).cloned().collect()
    }

    /// Grants or revokes the use of the views among `objects`, and removes them from that list.
    /// `grants` are pairs of a role and an operation.
    pub(super) fn change_view_privileges(
        &mut self,
        objects: &mut Vec<FullName>,
        grants: &[(String, &'static str)],
        is_granted: bool,
        names_columns: bool,
    ) -> SqlResult<()> {
        if names_columns && objects.iter().any(|key| self.model.views().contains_key(key)) {
            let alternative = "Create a view that has only these columns.";
            return Err(refuse("a privilege on the columns of a view", alternative));
        }
        objects.retain(|key| {
            let Some(view) = self.model.objects.views_mut().get_mut(key) else { return true };
            view.grants.change(GrantObject::Itself, grants.iter().cloned(), is_granted);
            false
        });
        Ok(())
    }
}
