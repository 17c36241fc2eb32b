//! The privileges of roles, as a set of [`Grant`]s.
//!
//! As with PostgreSQL's access control lists, each object has its own set, so that grants follow it
//! through renames and drops. A relation holds the grants on itself and its columns, a function
//! those on itself, and a role the default privileges of the objects that it will create. The model
//! holds all others.
//!
//! An *inert* privilege, such as `TRUNCATE`, allows nothing, and is recorded only so that `pg_dump`
//! returns it. The methods that list the grants *in force* omit it, so it cannot make a role count
//! as a user of its table. Those with `recorded` in their name include it.
//!
//! An *implied* privilege is one that a role has without a grant. Only its revocation is stored.

use std::collections::BTreeMap;

/// The lowercase keyword of a privilege, such as `select`.
pub(crate) type Privilege = &'static str;

pub(crate) const TABLE_PRIVILEGES: [Privilege; 8] =
    ["select", "insert", "update", "delete", "truncate", "references", "trigger", "maintain"];
/// The inert privileges. Only the owner of a table can run these operations, whatever is granted.
pub(crate) const INERT_PRIVILEGES: [Privilege; 4] =
    ["truncate", "references", "trigger", "maintain"];
pub(crate) const COLUMN_PRIVILEGES: [Privilege; 4] = ["select", "insert", "update", "references"];
pub(crate) const SEQUENCE_PRIVILEGES: [Privilege; 3] = ["select", "update", "usage"];
/// The languages in which functions can be written.
pub(crate) const TRUSTED_LANGUAGES: [&str; 2] = ["plpgsql", "sql"];

pub(crate) fn is_inert(privilege: &str) -> bool {
    INERT_PRIVILEGES.contains(&privilege)
}

/// What a privilege applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum GrantObject {
    /// The table, view, sequence or function that holds the set.
    Itself,
    /// A column of that table.
    Column(String),
    Schema(String),
    /// One of [`TRUSTED_LANGUAGES`]. `PUBLIC` has `USAGE` on it unless that is revoked.
    Language(String),
    /// `storage.objects`.
    Files,
    /// `realtime.messages`.
    Channels,
    /// The objects of `ALTER DEFAULT PRIVILEGES`. An empty schema stands for all schemas.
    Future {
        kind: FutureKind,
        schema: String,
    },
}

/// A kind of object that has default privileges.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum FutureKind {
    Tables,
    Functions,
    Sequences,
    Types,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Grant {
    pub(crate) object: GrantObject,
    pub(crate) role: String,
    pub(crate) privilege: Privilege,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GrantState {
    Granted,
    /// One of Supabase's built-in default privileges that `ALTER DEFAULT PRIVILEGES` has also
    /// granted explicitly. Only then does it apply without a setting. On a table, it is one of
    /// those privileges that a project file has stated (`planning::unstated_grants`).
    Declared,
    /// An *implied* privilege that was revoked. `service_role` needs no grant on most objects, and
    /// `anon` and `authenticated` need none on files.
    Revoked,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct GrantSet(BTreeMap<Grant, GrantState>);

impl GrantObject {
    pub(crate) fn schema(name: &str) -> Self {
        Self::Schema(name.to_owned())
    }

    pub(crate) fn future(kind: FutureKind, schema: &str) -> Self {
        Self::Future { kind, schema: schema.to_owned() }
    }

    pub(crate) fn column_name(&self) -> Option<&str> {
        if let Self::Column(name) = self { Some(name) } else { None }
    }
}

impl FutureKind {
    pub(crate) fn keyword(self) -> &'static str {
        match self {
            Self::Tables => "tables",
            Self::Functions => "functions",
            Self::Sequences => "sequences",
            Self::Types => "types",
        }
    }
}

impl GrantSet {
    pub(crate) const EMPTY: Self = Self(BTreeMap::new());

    /// All entries, including revocations.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Grant, GrantState)> {
        self.0.iter().map(|(grant, state)| (grant, *state))
    }

    /// The grants that are in force.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Grant> {
        self.iter_recorded().filter(|grant| !is_inert(grant.privilege))
    }

    /// Like [`Self::iter`], with the inert privileges.
    pub(crate) fn iter_recorded(&self) -> impl Iterator<Item = &Grant> {
        self.entries().filter(|(_, state)| *state != GrantState::Revoked).map(|(grant, _)| grant)
    }

    fn entries_on(&self, object: GrantObject) -> impl Iterator<Item = (&Grant, &GrantState)> {
        let first = Grant { object: object.clone(), role: String::new(), privilege: "" };
        self.0.range(first..).take_while(move |(grant, _)| grant.object == object)
    }

    /// The roles and privileges that are in force on `object`.
    pub(crate) fn list(&self, object: GrantObject) -> impl Iterator<Item = (&str, Privilege)> {
        self.list_recorded(object).filter(|(_, privilege)| !is_inert(privilege))
    }

    /// Like [`Self::list`], with the inert privileges.
    pub(crate) fn list_recorded(
        &self,
        object: GrantObject,
    ) -> impl Iterator<Item = (&str, Privilege)> {
        let held = self.entries_on(object).filter(|(_, state)| **state != GrantState::Revoked);
        held.map(|(grant, _)| (grant.role.as_str(), grant.privilege))
    }

    /// The roles and implied privileges that are revoked on `object`.
    pub(crate) fn list_revoked(
        &self,
        object: GrantObject,
    ) -> impl Iterator<Item = (&str, Privilege)> {
        let revoked = self.entries_on(object).filter(|(_, state)| **state == GrantState::Revoked);
        revoked.map(|(grant, _)| (grant.role.as_str(), grant.privilege))
    }

    /// The privileges that `service_role` has lost on the relation.
    pub(crate) fn list_service_revocations(&self) -> Vec<Privilege> {
        self.list_revoked(GrantObject::Itself).map(|(_, privilege)| privilege).collect()
    }

    /// The role of each grant.
    pub(crate) fn list_roles(&self) -> impl Iterator<Item = &str> {
        self.iter().map(|grant| grant.role.as_str())
    }

    /// The role, privilege and column of each grant on a column.
    pub(crate) fn list_columns(&self) -> impl Iterator<Item = (&str, Privilege, &str)> {
        self.list_recorded_columns().filter(|(_, privilege, _)| !is_inert(privilege))
    }

    /// Like [`Self::list_columns`], with the inert privileges.
    pub(crate) fn list_recorded_columns(&self) -> impl Iterator<Item = (&str, Privilege, &str)> {
        let mut entries: Vec<_> = self
            .iter_recorded()
            .filter_map(|it| Some((it.role.as_str(), it.privilege, it.object.column_name()?)))
            .collect();
        // Stored records list columns in this order.
        entries.sort_unstable();
        entries.into_iter()
    }

    /// The recorded columns by role and privilege.
    pub(crate) fn group_columns(&self) -> BTreeMap<(&str, Privilege), Vec<String>> {
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for (role, privilege, column) in self.list_recorded_columns() {
            groups.entry((role, privilege)).or_default().push(column.to_owned());
        }
        groups
    }

    /// The roles with `USAGE` on `schema`.
    pub(crate) fn list_schema_users<'s>(
        &'s self,
        schema: &str,
    ) -> impl Iterator<Item = &'s str> + use<'s> {
        let grants = self.list(GrantObject::schema(schema));
        grants.filter(|(_, privilege)| *privilege == "usage").map(|(role, _)| role)
    }

    /// The schema and role of each grant of `USAGE`.
    pub(crate) fn list_usage(&self) -> impl Iterator<Item = (&str, &str)> {
        self.list_on_schemas("usage")
    }

    /// The schema and role of each grant of `privilege`.
    pub(crate) fn list_on_schemas(
        &self,
        privilege: Privilege,
    ) -> impl Iterator<Item = (&str, &str)> {
        self.iter().filter_map(move |grant| match &grant.object {
            GrantObject::Schema(schema) if grant.privilege == privilege => {
                Some((schema.as_str(), grant.role.as_str()))
            }
            _ => None,
        })
    }

    fn find(&self, object: GrantObject, role: &str, privilege: Privilege) -> Option<GrantState> {
        self.0.get(&Grant { object, role: role.to_owned(), privilege }).copied()
    }

    /// Whether `role` itself has the grant. Implied and inherited privileges do not count.
    pub(crate) fn has(&self, object: GrantObject, role: &str, privilege: Privilege) -> bool {
        self.find(object, role, privilege).is_some_and(|state| state != GrantState::Revoked)
    }

    pub(crate) fn has_usage(&self, schema: &str, role: &str) -> bool {
        self.has(GrantObject::schema(schema), role, "usage")
    }

    pub(crate) fn is_revoked(&self, object: GrantObject, role: &str, privilege: Privilege) -> bool {
        self.find(object, role, privilege) == Some(GrantState::Revoked)
    }

    pub(crate) fn set(
        &mut self,
        object: GrantObject,
        role: &str,
        privilege: Privilege,
        state: GrantState,
    ) {
        self.0.insert(Grant { object, role: role.to_owned(), privilege }, state);
    }

    /// Grants or revokes pairs of a role and a privilege.
    pub(crate) fn change<R: Into<String>>(
        &mut self,
        object: GrantObject,
        entries: impl IntoIterator<Item = (R, Privilege)>,
        is_granted: bool,
    ) {
        for (role, privilege) in entries {
            let grant = Grant { object: object.clone(), role: role.into(), privilege };
            let is_held = self.0.get(&grant).is_some_and(|state| *state != GrantState::Revoked);
            if is_granted && !is_held {
                self.0.insert(grant, GrantState::Granted);
            } else if is_held && !is_granted {
                self.0.remove(&grant);
            }
        }
    }

    pub(crate) fn grant<R: Into<String>>(
        &mut self,
        object: GrantObject,
        entries: impl IntoIterator<Item = (R, Privilege)>,
    ) {
        self.change(object, entries, true);
    }

    /// Revokes implied privileges by storing a revocation, or restores them by removing it.
    pub(crate) fn change_implied(
        &mut self,
        object: GrantObject,
        role: &str,
        privileges: &[Privilege],
        is_granted: bool,
    ) {
        for &privilege in privileges {
            let grant = Grant { object: object.clone(), role: role.to_owned(), privilege };
            if !is_granted {
                self.0.insert(grant, GrantState::Revoked);
            } else if self.0.get(&grant) == Some(&GrantState::Revoked) {
                self.0.remove(&grant);
            }
        }
    }

    /// Removes the grants that match `is_removed`, and returns whether there were any. Revocations
    /// are always kept.
    pub(crate) fn remove_if(&mut self, is_removed: impl Fn(&Grant) -> bool) -> bool {
        let count = self.0.len();
        self.0.retain(|grant, state| *state == GrantState::Revoked || !is_removed(grant));
        self.0.len() < count
    }

    /// Removes the privileges on the dropped schema `name` and on its future objects. Revocations
    /// are kept, except on sequences: dropping `public` only empties it, and `service_role` must
    /// not regain access to that schema or its future tables.
    pub(crate) fn forget_schema(&mut self, name: &str) {
        self.0.retain(|grant, state| match &grant.object {
            GrantObject::Future { kind: FutureKind::Sequences, schema, .. } => schema != name,
            GrantObject::Schema(schema) | GrantObject::Future { schema, .. } => {
                schema != name || *state == GrantState::Revoked
            }
            _ => true,
        });
    }

    /// Moves the grants on the column `from` to `to`, or removes them if `to` is `None` because the
    /// column was dropped.
    pub(crate) fn rename_column(&mut self, from: &str, to: Option<&str>) {
        let taken = self.0.extract_if(.., |grant, _| grant.object.column_name() == Some(from));
        let entries: Vec<_> = taken.map(|(grant, _)| (grant.role, grant.privilege)).collect();
        if let Some(to) = to {
            self.grant(GrantObject::Column(to.to_owned()), entries);
        }
    }
}

/// A default privilege.
#[derive(Clone, Copy)]
pub(crate) struct DefaultGrant<'s> {
    pub(crate) kind: FutureKind,
    /// Empty for all schemas.
    pub(crate) schema: &'s str,
    pub(crate) role: &'s str,
    pub(crate) privilege: Privilege,
    pub(crate) state: GrantState,
}

impl DefaultGrant<'_> {
    pub(crate) fn object(&self) -> GrantObject {
        GrantObject::future(self.kind, self.schema)
    }

    pub(crate) fn applies_in(&self, schema: &str) -> bool {
        self.schema.is_empty() || self.schema == schema
    }

    /// Whether this is one of Supabase's built-in default privileges for clients, and no statement
    /// has also granted it explicitly.
    pub(crate) fn is_built_in(&self) -> bool {
        self.state == GrantState::Granted
            && is_built_in_default(self.schema, self.role, self.privilege)
    }
}

/// Whether every Supabase project starts with this default privilege for clients.
pub(crate) fn is_built_in_default(schema: &str, role: &str, privilege: &str) -> bool {
    matches!(
        (schema, role, privilege),
        ("public", "anon" | "authenticated", _) | ("", "public", "execute")
    ) && !is_inert(privilege)
}

impl GrantSet {
    /// The default privileges and their revocations, in the order in which project files list them.
    pub(crate) fn list_default_entries(&self) -> Vec<DefaultGrant<'_>> {
        let mut defaults = Vec::new();
        for (grant, state) in self.entries() {
            if let GrantObject::Future { kind, schema } = &grant.object {
                defaults.push(DefaultGrant {
                    kind: *kind,
                    schema,
                    role: &grant.role,
                    privilege: grant.privilege,
                    state,
                });
            }
        }
        defaults
            .sort_by_key(|it| (it.kind == FutureKind::Sequences, it.schema, it.role, it.privilege));
        defaults
    }

    /// Whether the defaults of a custom role withhold `EXECUTE` from `public`.
    pub(crate) fn has_private_functions(&self) -> bool {
        self.is_revoked(GrantObject::future(FutureKind::Functions, ""), "public", "execute")
    }

    /// The default privileges that are in force.
    pub(crate) fn list_defaults(&self) -> impl Iterator<Item = DefaultGrant<'_>> {
        self.list_recorded_defaults().filter(|it| !is_inert(it.privilege))
    }

    /// Like [`Self::list_defaults`], with the inert privileges.
    pub(crate) fn list_recorded_defaults(&self) -> impl Iterator<Item = DefaultGrant<'_>> {
        self.list_default_entries().into_iter().filter(|it| it.state != GrantState::Revoked)
    }
}
