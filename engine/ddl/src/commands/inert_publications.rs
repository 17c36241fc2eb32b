//! DDL for publications other than `supabase_realtime`, which only the system catalog reports.
//!
//! Missing and duplicate objects are not errors: earlier releases did not store these publications,
//! and reverting a migration from its project files does not remove one.

use aerodb_sql::SqlResult;

use super::annotations::OptionChange;
use super::reader::DefinitionReader;
use crate::model::inert_publications::PublicationMembership;
use crate::model::{AnnotationKind, ObjectName};
use crate::syntax::cursor::StatementCursor;

/// A publication that Supabase creates for its own use, and that its dumps contain.
const MESSAGES_PUBLICATION: &str = "supabase_realtime_messages_publication";

#[derive(Clone, Copy, PartialEq, Eq)]
enum MemberChange {
    Add,
    Drop,
}

impl DefinitionReader {
    /// Reads what follows the name in `CREATE PUBLICATION`.
    pub(super) fn create_inert_publication(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        name: &str,
    ) -> SqlResult<()> {
        let object = ObjectName::Publication(name.to_owned());
        if self.model.has_object(&object, None) {
            cursor.take_until(&[]);
            self.notify("notice", format!("publication \"{name}\" already exists, skipping"));
            return Ok(());
        }
        self.declare_publication(name);
        if cursor.eat("for all tables") {
            self.model.objects.annotate(&object, AnnotationKind::AllTables, Vec::new());
        } else if cursor.eat("for") {
            self.read_publication_members(cursor, name, MemberChange::Add)?;
        }
        if cursor.eat("with") { self.annotate_publication(cursor, &object) } else { Ok(()) }
    }

    /// Reads what follows `action`, which is `add`, `set` or `drop`.
    pub(super) fn alter_inert_publication(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        name: &str,
        action: &str,
    ) -> SqlResult<()> {
        let object = ObjectName::Publication(name.to_owned());
        if !self.model.has_object(&object, None) {
            self.declare_publication(name);
        }
        if action == "set" && cursor.is_at("(") {
            return self.annotate_publication(cursor, &object);
        }
        if action == "set" {
            self.empty_publication(name);
        }
        let change = if action == "drop" { MemberChange::Drop } else { MemberChange::Add };
        self.read_publication_members(cursor, name, change)
    }

    /// Removes the annotations and the comment of a dropped publication.
    pub(super) fn forget_publication(&mut self, name: String) {
        self.empty_publication(&name);
        self.model.objects.remove(&ObjectName::Publication(name));
    }

    fn declare_publication(&mut self, name: &str) {
        self.empty_publication(name);
        let level = if name == MESSAGES_PUBLICATION { "notice" } else { "warning" };
        let message =
            format!("publication {name} publishes nothing: logical replication is not supported");
        self.notify(level, message);
    }

    /// Records a publication as having no tables and schemas.
    fn empty_publication(&mut self, name: &str) {
        let objects: Vec<_> = self.model.objects.names().cloned().collect();
        for table in &objects {
            if self
                .model
                .objects
                .edit_memberships(table, |all| all.retain(|it| it.publication != name))
            {
                self.touch_record(table);
            }
        }
        let object = ObjectName::Publication(name.to_owned());
        self.model.objects.annotate(&object, AnnotationKind::Schemas, Vec::new());
    }

    fn annotate_publication(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        object: &ObjectName,
    ) -> SqlResult<()> {
        let known = self.model.objects.list_values(object, AnnotationKind::Options);
        let options = OptionChange::Set.apply(cursor, known)?;
        self.model.objects.annotate(object, AnnotationKind::Options, options);
        Ok(())
    }

    fn read_publication_members(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        name: &str,
        change: MemberChange,
    ) -> SqlResult<()> {
        let mut kind = "table";
        let members = cursor.read_list(|cursor| {
            kind = cursor.eat_any(&["tables in schema", "table"]).unwrap_or(kind);
            if kind == "table" {
                self.read_member_table(cursor, name, change)
            } else {
                self.read_member_schema(cursor, name, change)
            }
        });
        members.map(drop)
    }

    fn read_member_schema(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        name: &str,
        change: MemberChange,
    ) -> SqlResult<()> {
        let schema =
            if cursor.eat("current_schema") { "public".to_owned() } else { cursor.read_name()? };
        let object = ObjectName::Publication(name.to_owned());
        let mut schemas = self.model.objects.list_values(&object, AnnotationKind::Schemas).to_vec();
        schemas.retain(|known| *known != schema);
        if change == MemberChange::Add {
            schemas.push(schema);
        }
        self.model.objects.annotate(&object, AnnotationKind::Schemas, schemas);
        Ok(())
    }

    fn read_member_table(
        &mut self,
        cursor: &mut StatementCursor<'_>,
        name: &str,
        change: MemberChange,
    ) -> SqlResult<()> {
        let table = ObjectName::Relation(cursor.read_table()?);
        let columns = if cursor.is_at("(") { cursor.take_group()? } else { "" };
        let filter = if cursor.eat("where") { cursor.take_group()? } else { "" };
        if !self.model.has_object(&table, None) {
            return Ok(());
        }
        self.model.objects.edit_memberships(&table, |memberships| {
            if change == MemberChange::Drop {
                memberships.retain(|it| it.publication != name);
            } else if memberships.iter().all(|it| it.publication != name) {
                memberships.push(PublicationMembership {
                    publication: name.to_owned(),
                    columns: columns.to_owned(),
                    filter: filter.to_owned(),
                });
            }
        });
        self.touch_record(&table);
        Ok(())
    }
}
