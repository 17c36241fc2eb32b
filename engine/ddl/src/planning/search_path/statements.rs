//! The grammar that [`NameQualifier`] follows to find the object names in each kind of DDL
//! statement. Each `read_*` method consumes one construct, and qualifies the names in it.
//! Everything else is skipped unchecked, because the planner parses the statement again.

use aerodb_sql::{FullName, SqlResult};

use super::NameClass::{Collation, Created, Function, Relation, Type};
use super::{NameClass, NameQualifier};
use crate::commands::script::find_block_body;
use crate::commands::tables::{COLUMN_OPTIONS, TABLE_CONSTRAINTS};
use crate::syntax::tokens::TokenKind;

const RELATIONS: [&str; 5] = ["table", "view", "materialized view", "sequence", "index"];
const ROUTINES: [&str; 4] = ["function", "procedure", "aggregate", "routine"];
/// The kinds of objects that are named together with their table.
const TABLE_PARTS: [&str; 4] = ["policy", "trigger", "constraint trigger", "constraint"];
/// The kinds of objects whose statements name nothing that is in a schema.
const GLOBAL_OBJECTS: [&str; 9] = [
    "schema",
    "language",
    "role",
    "owned by",
    "user",
    "extension",
    "database",
    "default privileges",
    "all",
];

impl NameQualifier<'_> {
    /// Reads the verb and the kind of object, such as `DROP TABLE`, and dispatches on them.
    pub(super) fn read_statement(&mut self) -> SqlResult<()> {
        let verbs = ["create", "alter", "drop", "comment on", "truncate", "grant", "revoke"];
        let Some(verb) = self.cursor.eat_any(&verbs) else { return self.read_unknown() };
        if matches!(verb, "grant" | "revoke") {
            self.cursor.take_until(&["on"]);
            if !self.cursor.eat("on") {
                return Ok(());
            }
        }
        self.cursor.eat("or replace");

        // These three verbs can omit the kind of object, as in `GRANT ALL ON notes TO anon`.
        let requires_kind = !matches!(verb, "truncate" | "grant" | "revoke");
        // A table can have the name of a kind, as in `GRANT ALL ON role TO anon`.
        let next = self.cursor.tokens.0.get(1);
        let is_at_table_name =
            next.is_none_or(|next| ["to", "from", ",", "."].iter().any(|it| next.is(it)));
        if verb == "truncate" || (!requires_kind && is_at_table_name) {
            self.cursor.eat("table");
            return self.read_objects(Relation);
        }

        if self.cursor.eat_any(&GLOBAL_OBJECTS).is_some() {
            return Ok(());
        }
        if self.cursor.eat_any(&TABLE_PARTS).is_some() {
            return self.read_table_part();
        }
        if verb == "create" {
            return self.read_creation();
        }
        if self.cursor.eat("column") {
            return self.read_column();
        }
        match self.read_class() {
            Some(class) if verb == "alter" && class != Function => self.read_alteration(class),
            Some(class) => self.read_objects(class),
            None if requires_kind => self.read_unknown(),
            None => self.read_objects(Relation),
        }
    }

    /// Handles any other statement. It can stay unchanged only if `public` is first on the path,
    /// because the default path then finds the same object or none, never another one.
    fn read_unknown(&mut self) -> SqlResult<()> {
        let starts_with_public = self.path.first().is_some_and(|schema| schema == "public");
        if starts_with_public {
            return Ok(());
        }
        let body = find_block_body(self.cursor.text).ok_or_else(|| self.refuse_path())?;
        self.read_block(&body.code)
    }

    /// Reads a kind of object, such as `VIEW IF EXISTS`, and returns how its name is resolved.
    fn read_class(&mut self) -> Option<NameClass> {
        let class = if self.cursor.eat_any(&RELATIONS).is_some() {
            Relation
        } else if self.cursor.eat_any(&ROUTINES).is_some() {
            Function
        } else if self.cursor.eat("collation") {
            Collation
        } else {
            self.cursor.eat_any(&["type", "domain"])?;
            Type
        };
        self.cursor.eat("concurrently");
        self.cursor.eat("if exists");
        Some(class)
    }

    /// Reads a list of existing objects, such as `f(int), g` in `DROP FUNCTION f(int), g`.
    fn read_objects(&mut self, class: NameClass) -> SqlResult<()> {
        loop {
            self.cursor.eat("only");
            self.read_object(class)?;
            self.cursor.eat("*");
            self.read_group(Self::read_parameter)?;
            if !self.cursor.eat(",") {
                return Ok(());
            }
        }
    }

    /// Reads the rest of a `CREATE` statement, starting at the kind of object.
    fn read_creation(&mut self) -> SqlResult<()> {
        self.cursor.eat_any(&["unlogged", "unique"]);
        if self.cursor.is_at("index") {
            self.read_parent()?;
            if self.cursor.eat("using") {
                self.cursor.read_name()?;
            }
            self.read_group(Self::read_index_key)?;
            return self.read_clauses();
        }
        let kinds =
            ["table", "view", "materialized view", "sequence", "type", "domain", "collation"];
        let kind = self.cursor.eat_any(&kinds).or_else(|| self.cursor.eat_any(&ROUTINES));
        let Some(kind) = kind else { return self.read_unknown() };
        self.cursor.eat("if not exists");
        let key = self.read_object(Created)?;
        match kind {
            "sequence" => self.read_clauses(),
            "collation" => {
                if self.cursor.eat("from") {
                    self.read_reference(Collation)
                } else {
                    Ok(())
                }
            }
            "aggregate" => {
                self.read_group(Self::read_parameter)?;
                self.read_group(Self::read_aggregate_option)
            }
            "type" => {
                self.cursor.eat("as");
                self.read_group(Self::read_element)
            }
            "domain" => {
                self.cursor.eat("as");
                self.read_reference(Type)?;
                self.read_clauses()
            }
            "table" | "view" | "materialized view" => {
                self.table = Some(key);
                if self.cursor.eat("partition of") {
                    return self.read_object(Relation).map(drop);
                }
                self.read_group(Self::read_element)?;
                if !self.cursor.is_at("as") {
                    self.cursor.take_until(&["as"]);
                }
                if self.cursor.eat("as") { self.read_query() } else { Ok(()) }
            }
            _ => self.read_routine(),
        }
    }

    /// Reads the object and the comma-separated actions of an `ALTER` statement.
    fn read_alteration(&mut self, class: NameClass) -> SqlResult<()> {
        self.cursor.eat("only");
        self.table = Some(self.read_object(class)?);
        self.cursor.eat("*");
        loop {
            if class == Type && self.cursor.is_at("add value") {
                return Ok(());
            }
            if self.cursor.eat_any(&["add column", "add"]).is_some() {
                if class == Type {
                    self.cursor.eat("attribute");
                }
                self.cursor.eat("if not exists");
                self.read_element()?;
            } else if self.cursor.eat_any(&["alter column", "alter attribute", "alter"]).is_some() {
                self.cursor.read_name()?;
                if self.cursor.eat_any(&["set data type", "type"]).is_some() {
                    self.read_reference(Type)?;
                }
            } else if self.cursor.eat_any(&["attach partition", "detach partition"]).is_some() {
                return self.read_object(Relation).map(drop);
            }
            self.read_clauses()?;
            if !self.cursor.eat(",") {
                return Ok(());
            }
        }
    }

    /// Skips to `ON`, and reads the table after it.
    fn read_parent(&mut self) -> SqlResult<()> {
        self.cursor.take_until(&["on"]);
        self.cursor.expect("on")?;
        self.cursor.eat("only");
        self.table = Some(self.read_object(Relation)?);
        Ok(())
    }

    /// Reads the rest of a statement about a policy, trigger or constraint: `name ON table ...`.
    fn read_table_part(&mut self) -> SqlResult<()> {
        self.read_parent()?;
        self.read_clauses()?;
        while self.cursor.eat(",") {
            self.read_clauses()?;
        }
        Ok(())
    }

    /// Reads a list in parentheses, if one follows.
    fn read_group(&mut self, read_item: fn(&mut Self) -> SqlResult<()>) -> SqlResult<()> {
        if !self.cursor.eat("(") {
            return Ok(());
        }
        while !self.is_at_item_end() {
            read_item(self)?;
            if !self.cursor.eat(",") {
                break;
            }
        }
        self.cursor.expect(")")
    }

    fn read_aggregate_option(&mut self) -> SqlResult<()> {
        if self.cursor.eat_any(&["sfunc =", "finalfunc ="]).is_some() {
            self.read_reference(Function)?;
        } else if self.cursor.eat("stype =") {
            self.read_reference(Type)?;
        }
        self.cursor.take_until(&[","]);
        Ok(())
    }

    fn is_at_item_end(&self) -> bool {
        self.cursor.is_done() || self.cursor.is_at(",") || self.cursor.is_at(")")
    }

    /// Skips a token, or a group in parentheses.
    fn skip_token(&mut self) -> SqlResult<()> {
        if self.cursor.is_at("(") {
            return self.cursor.take_group().map(drop);
        }
        self.cursor.tokens.0 = self.cursor.tokens.0.get(1..).unwrap_or_default();
        Ok(())
    }

    /// Reads a column, a constraint or a `LIKE` clause.
    fn read_element(&mut self) -> SqlResult<()> {
        if self.cursor.eat("like") {
            self.read_object(Relation)?;
        } else if !TABLE_CONSTRAINTS.iter().any(|start| self.cursor.is_at(start)) {
            self.cursor.read_name()?;
            if !self.is_at_item_end() {
                self.read_reference(Type)?;
            }
        }
        self.read_clauses()
    }

    fn read_index_key(&mut self) -> SqlResult<()> {
        let mut ahead = self.cursor;
        if ahead.read_key().is_ok() && ahead.is_at("(") {
            self.read_reference(Function)?;
        }
        if self.cursor.eat("(") {
            self.read_expression(&[])?;
            self.cursor.expect(")")?;
        }
        self.read_clauses()
    }

    /// Reads the options of a column, a constraint, an index, a policy or a trigger.
    fn read_clauses(&mut self) -> SqlResult<()> {
        // These start like a clause that has names, but have none.
        let clauses_without_names = [
            "by default",
            "drop default",
            "delete set default",
            "update set default",
            "owned by none",
            "using index",
        ];
        while !self.is_at_item_end() {
            if self.cursor.eat_any(&clauses_without_names).is_some() {
                continue;
            }
            if self.cursor.eat("references") {
                self.read_object(Relation)?;
            } else if self.cursor.eat("collate") {
                self.read_reference(Collation)?;
            } else if self.cursor.eat("owned by") {
                self.read_column()?;
            } else if self.cursor.eat_any(&["execute function", "execute procedure"]).is_some() {
                self.read_reference(Function)?;
            } else if self.cursor.eat_any(&["check (", "as (", "when ("]).is_some() {
                self.read_expression(&[])?;
                self.cursor.expect(")")?;
            } else if self.cursor.eat("default") {
                self.read_expression(&COLUMN_OPTIONS)?;
            } else if self.cursor.eat("exclude using") {
                self.cursor.read_name()?;
                self.read_group(Self::read_index_key)?;
            } else if self.cursor.eat("exclude") {
                self.read_group(Self::read_index_key)?;
            } else if self.cursor.eat_any(&["using", "where"]).is_some() {
                self.read_expression(&[",", "with check", "deferrable", "initially"])?;
            } else {
                self.skip_token()?;
            }
        }
        Ok(())
    }

    /// Reads the parameters, result and options of `CREATE FUNCTION` or `CREATE PROCEDURE`. A body
    /// in a string is left unchanged, because its names are resolved at each call.
    fn read_routine(&mut self) -> SqlResult<()> {
        self.read_group(Self::read_parameter)?;
        if self.cursor.eat("returns table") {
            self.read_group(Self::read_parameter)?;
        } else if self.cursor.eat_any(&["returns setof", "returns"]).is_some() {
            self.read_signature_type()?;
        }
        while !self.cursor.is_done() {
            if self.cursor.eat_any(&["return", "begin atomic"]).is_some() {
                return self.skip_independent();
            }
            self.skip_token()?;
        }
        Ok(())
    }

    fn read_parameter(&mut self) -> SqlResult<()> {
        self.cursor.eat_any(&["in out", "inout", "in", "out", "variadic"]);
        let next = self.cursor.tokens.0.get(1);
        // If two words follow each other, the first is the parameter's name.
        if next.is_some_and(|next| next.kind != TokenKind::Symbol && !next.is("default")) {
            self.cursor.read_name()?;
            self.cursor.eat_any(&["inout", "in", "out", "variadic"]);
        }
        self.read_signature_type()?;
        while !self.is_at_item_end() {
            if self.cursor.eat_any(&["default", "="]).is_some() {
                self.read_expression(&[","])?;
            } else {
                self.skip_token()?;
            }
        }
        Ok(())
    }

    /// Reads the type of a parameter or result: a type name, or `table.column%TYPE`.
    fn read_signature_type(&mut self) -> SqlResult<()> {
        let mut ahead = self.cursor;
        // The tokenizer keeps `%TYPE` together with an unquoted column.
        let FullName { name, .. } = ahead.read_key()?;
        if name.ends_with("%type") || ahead.is_at("%type") {
            self.read_column()
        } else {
            self.read_reference(Type)
        }
    }
}
