//! Writes to `auth.users` and `auth.identities`. A user's password hash and sessions are in other
//! collections, and its identities are members of its document.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{
    CascadeAction, HIDDEN_PASSWORD_HASH, SqlError, SqlMeter, SqlValue, StoredRow, TableField,
};

use crate::catalog::credential::{SESSIONS, SIGN_IN_NETWORKS, USER_SECRETS, USERS};
use crate::catalog::sql::user_rows::read_user_rows;
use crate::catalog::sql::{
    MappedTable, TableKind, increment_session_epoch, read_identities, refuse_operator,
    write_identities,
};
use crate::decide::base::stored::parse_stored;
use crate::decide::sql::host::{HostError, OverlayHost, stage_system_document};
use crate::decide::sql::keys::changes::DocumentVersion;
use crate::document::json::Value;
use crate::storage::state::record::DocumentRecord;

/// The collections that store further data of a user, under the same document ID as the user.
const USER_COLLECTIONS: [&str; 2] = [USER_SECRETS.name, SIGN_IN_NETWORKS];
/// The bcrypt costs that the auth service verifies.
const BCRYPT_COSTS: std::ops::RangeInclusive<u32> = 4..=15;
/// Reading and staging a document costs `DOCUMENT_UNITS` SQL work units, plus one for each
/// `DOCUMENT_BYTES_PER_UNIT`.
const DOCUMENT_UNITS: usize = 96;
const DOCUMENT_BYTES_PER_UNIT: usize = 4;

fn is_bcrypt_hash(hash: &str) -> bool {
    let ["", "2a" | "2b" | "2y", cost, digest] = hash.splitn(4, '$').collect::<Vec<_>>()[..] else {
        return false;
    };
    hash.len() == 60
        && digest.len() == 53
        && digest.bytes().all(|it| it.is_ascii_alphanumeric() || b"./".contains(&it))
        && !cost.starts_with('+')
        && cost.parse().is_ok_and(|cost| BCRYPT_COSTS.contains(&cost))
}

impl OverlayHost<'_, '_> {
    /// Inserts, updates or deletes a row of any table.
    pub(in crate::decide::sql) fn route_row(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        mut new: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        match (table.kind, old, new.as_deref_mut()) {
            // The row was deleted with its user.
            (kind, _, None)
                if kind.is_part_of_user() && self.statement.constraints.is_cascading =>
            {
                return Ok(());
            }
            (TableKind::AuthIdentities, _, new) => return self.stage_identity(old, new, meter),
            (TableKind::AuthUsers, old, Some(values)) => {
                self.stage_secrets(table, old, values, meter)?
            }
            (TableKind::AuthUsers, Some(old), None) => {
                self.remove_credentials(&old.key, meter)?;
                self.queue_orphans(&old.key)?;
            }
            _ => {}
        }
        self.stage_row(table, old, new, meter)
    }

    /// The document `id` of a system collection, if both exist.
    pub(in crate::decide::sql) fn find_system_document(
        &self,
        collection: &str,
        id: &str,
    ) -> Result<Option<DocumentRecord>, HostError> {
        let Some(collection) = self.writer.overlay.catalog().get(collection) else {
            return Ok(None);
        };
        Ok(self.writer.overlay.document(collection.id, id)?)
    }

    fn load_document(
        &self,
        (collection, id): (&str, &str),
        meter: &mut SqlMeter,
    ) -> Result<Option<(DocumentRecord, Value)>, HostError> {
        let Some(record) = self.find_system_document(collection, id)? else { return Ok(None) };
        meter.spend(DOCUMENT_UNITS + record.body.len() / DOCUMENT_BYTES_PER_UNIT)?;
        let parsed = parse_stored(&record)?;
        Ok(Some((record, parsed)))
    }

    /// Fails if `id` is an operator, and otherwise adds the user to the command's audit entry.
    fn begin_account_change(&mut self, id: &str, meter: &mut SqlMeter) -> Result<(), HostError> {
        self.writer.overlay.sql.audited_users.insert(id.to_owned());
        let user = self.load_document((USERS.name, id), meter)?;
        Ok(user.map_or(Ok(()), |(_, user)| refuse_operator(&user))?)
    }

    /// Invalidates a user's sessions and authorization codes by incrementing the user's session
    /// epoch, a counter that they must match. This also keeps a later user import from restoring
    /// the old password.
    fn revoke_sessions(&mut self, id: &str, meter: &mut SqlMeter) -> Result<(), HostError> {
        let Some((existing, user)) = self.load_document((USERS.name, id), meter)? else {
            return Ok(());
        };
        let (target, fields) =
            (self.ensure_collection(&USERS)?, increment_session_epoch(&user).to_bytes());
        Ok(stage_system_document(self.writer, &target, (id.to_owned(), fields), Some(existing))?)
    }

    /// Moves a new password hash from the row to the user's secrets. As in the auth service, a new
    /// password or address invalidates the tokens that were emailed.
    fn stage_secrets(
        &mut self,
        table: &MappedTable,
        old: Option<&StoredRow>,
        values: &mut [SqlValue],
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let (row_type, hidden) = (&table.table.row_type, SqlValue::text(HIDDEN_PASSWORD_HASH));
        // Reads show a fixed string in place of the hash, so any other value is a new hash.
        let password = row_type.find("encrypted_password").filter(|at| values[*at] != hidden);
        let mut hash = password.map(|at| std::mem::replace(&mut values[at], hidden).to_string());
        let has_new_email =
            old.zip(row_type.find("email")).is_some_and(|(old, at)| old.values[at] != values[at]);
        let Some(id) = table.derive_id(values)?.filter(|_| hash.is_some() || has_new_email) else {
            return Ok(());
        };
        self.begin_account_change(&id, meter)?;
        // Seed scripts often use placeholder hashes, which match no password on Supabase either.
        let is_placeholder = |it: &str| old.is_none() && !it.is_empty() && !it.starts_with('$');
        if let Some(placeholder) = hash.as_mut().filter(|it| is_placeholder(it)) {
            placeholder.clear();
            self.notices
                .push("warning", "encrypted_password is not a hash, so the user has no password");
        }
        if hash.as_ref().is_some_and(|hash| !hash.is_empty() && !is_bcrypt_hash(hash)) {
            let message = "encrypted_password must be empty or a bcrypt hash, such as \
                           crypt(password, gen_salt('bf'))";
            return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
                .restricted()
                .into());
        }
        if old.is_some() && hash.is_some() {
            self.revoke_sessions(&id, meter)?;
        }
        let (existing, secrets) = self.load_document((USER_SECRETS.name, &id), meter)?.unzip();
        let mut members = secrets.as_ref().and_then(Value::as_object).unwrap_or_default().to_vec();
        // Drop the system fields, the emailed tokens (`one_time`) and a hash that is being
        // replaced.
        members.retain(|(name, _)| match name.as_str() {
            "id" | "one_time" => false,
            "password_hash" | "upgraded" => hash.is_none(),
            other => !other.starts_with('_'),
        });
        if let Some(hash) = hash.filter(|hash| !hash.is_empty()) {
            members.push(("password_hash".to_owned(), Value::from(hash)));
        }
        meter.spend(DOCUMENT_UNITS)?;
        let target = self.ensure_collection(&USER_SECRETS)?;
        let fields = Value::Object(members).to_bytes();
        Ok(stage_system_document(self.writer, &target, (id, fields), existing)?)
    }

    /// Queues cascading deletes for a deleted user's rows in `auth.identities` and
    /// `auth.mfa_factors`, so that the triggers of those tables fire.
    fn queue_orphans(&mut self, id: &str) -> Result<(), HostError> {
        for part in self.schema.list_user_views_with_triggers() {
            let Some(user) = self.find_system_document(USERS.name, id)? else { break };
            for row in read_user_rows(part, &user.body)? {
                let table = part.table.clone();
                self.statement.orphans.push(CascadeAction {
                    table,
                    row: Some(row),
                    assignments: None,
                });
            }
        }
        Ok(())
    }

    /// Deletes the secrets and sessions of a user who is being deleted.
    fn remove_credentials(&mut self, id: &str, meter: &mut SqlMeter) -> Result<(), HostError> {
        self.begin_account_change(id, meter)?;
        let catalog = self.writer.overlay.catalog();
        let collections = USER_COLLECTIONS.iter().filter_map(|name| catalog.get(name));
        let mut documents: Vec<_> = collections.map(|it| (it.id, id.to_owned())).collect();
        if let Some(sessions) = catalog.get(SESSIONS.name).map(|it| it.id)
            && let Some(index) =
                catalog.indexes(sessions).iter().find(|index| index.definition.name == "user")
        {
            let found = self.list_referrers((sessions, index), id, usize::MAX, meter)?;
            documents.extend(found.into_iter().map(|session| (sessions, session)));
        }
        for (collection, id) in documents {
            meter.spend(DOCUMENT_UNITS)?;
            if let Some(existing) = self.writer.overlay.document(collection, &id)? {
                self.writer.overlay.stage_document(collection, &id, Some(existing), None);
            }
        }
        Ok(())
    }

    /// The rows of `auth.identities` that belong to a user.
    pub(in crate::decide::sql) fn list_identities(
        &self,
        user: &str,
    ) -> Result<Vec<StoredRow>, HostError> {
        let Some(record) = self.find_system_document(USERS.name, user)? else {
            return Ok(Vec::new());
        };
        Ok(read_identities(&parse_stored(&record)?)?)
    }

    /// The identity of the same user that `values` collides with in an index.
    pub(in crate::decide::sql) fn find_duplicate_identity(
        &self,
        (table, position): (&MappedTable, usize),
        values: &[SqlValue],
        meter: &mut SqlMeter,
    ) -> Result<Option<StoredRow>, HostError> {
        // Column 1 is `user_id`.
        let rows = self.list_identities(&values[1].to_string())?;
        meter.count_read(rows.iter().map(|row| SqlValue::count_bytes(&row.values)).sum())?;
        let fields = &table.table.definition.indexes[position].fields;
        let is_equal = |row: &StoredRow| {
            fields.iter().all(
                |field| matches!(field, TableField::Column(at) if row.values[*at] == values[*at]),
            )
        };
        Ok(rows.into_iter().find(is_equal))
    }

    /// Writes a row of `auth.identities` into its user's document; column 1 is `user_id`. The
    /// caller's access was checked when the row was scanned, or when its insert began.
    fn stage_identity(
        &mut self,
        old: Option<&StoredRow>,
        new: Option<&mut [SqlValue]>,
        meter: &mut SqlMeter,
    ) -> Result<(), HostError> {
        let owners = (old.map(|old| &old.values[1]), new.as_deref().map(|new| &new[1]));
        if owners.0.zip(owners.1).is_some_and(|(before, after)| before != after) {
            let message = "an identity cannot move to another user: delete it and insert it again";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
                .restricted()
                .into());
        }
        let id = owners.0.or(owners.1).map(ToString::to_string).unwrap_or_default();
        let Some((existing, user)) = self.load_document((USERS.name, &id), meter)? else {
            let message = "insert or update on table \"identities\" violates foreign key \
                           constraint \"identities_user_id_fkey\"";
            return Err(SqlError::new(sqlstate::FOREIGN_KEY_VIOLATION, message).into());
        };
        self.writer.overlay.sql.audited_users.insert(id.clone());
        let fields = write_identities(&user, old, new, self.writer.stamp.time_ms)?.to_bytes();
        let target = self.ensure_collection(&USERS)?;
        stage_system_document(self.writer, &target, (id.clone(), fields), Some(existing.clone()))?;
        let overlay = &*self.writer.overlay;
        let old = DocumentVersion::new(&id, existing);
        let new = overlay.document(target.id, &id)?.map(|now| DocumentVersion::new(&id, now));
        self.statement.constraints.add(overlay.catalog(), target.id, Some(old), new);
        Ok(())
    }
}
