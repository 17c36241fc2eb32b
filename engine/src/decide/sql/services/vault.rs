//! Creates and updates the secrets of Vault. Their documents hold only ciphertext.

use aerodb_sql::base::sqlstate;
use aerodb_sql::{ScanRequest, SecretChange, SqlError, SqlHost, SqlMeter, SqlType, SqlValue};

use crate::catalog::policy::DocumentAccess;
use crate::catalog::sql::rows::parse_document;
use crate::catalog::sql::vault::{decrypt_secret, refuse_key, require_vault_key};
use crate::catalog::sql::{TableKind, VAULT_SECRETS};
use crate::decide::sql::host::{HostError, OverlayHost, stage_system_document};
use crate::decide::sql::keys::changes::{ChangeOrigin, DocumentChange, DocumentVersion};
use crate::document::json::Value;
use crate::query::sql;

/// The maximum size of a secret's value, and of its description.
const SECRET_BYTES_MAX: usize = 64 << 10;
/// The maximum size of a secret's name, which must fit an index entry.
const NAME_BYTES_MAX: usize = 512;
/// Storing a secret costs `SECRET_UNITS` SQL work units, plus one for each `SECRET_BYTES_PER_UNIT`.
const SECRET_UNITS: usize = 300;
const SECRET_BYTES_PER_UNIT: usize = 8;

fn check_change(change: &SecretChange<'_>) -> Result<(), SqlError> {
    if change.id.is_none() && (change.value.is_none() || change.description.is_none()) {
        return Err(SqlError::new(
            sqlstate::NOT_NULL_VIOLATION,
            "a secret's value and description must not be null",
        ));
    }
    for (what, text, bytes_max) in [
        ("value", change.value, SECRET_BYTES_MAX),
        ("name", change.name, NAME_BYTES_MAX),
        ("description", change.description, SECRET_BYTES_MAX),
    ] {
        if text.is_some_and(|text| text.len() > bytes_max) {
            return Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                format!("a secret's {what} can have at most {bytes_max} bytes"),
            )
            .restricted());
        }
    }
    Ok(())
}

impl OverlayHost<'_, '_> {
    /// Applies `change`, and returns the ID of its secret if that exists.
    pub(in crate::decide::sql) fn stage_secret(
        &mut self,
        change: SecretChange<'_>,
        meter: &mut SqlMeter,
    ) -> Result<SqlValue, HostError> {
        check_change(&change)?;
        let is_update = change.id.is_some();
        let id = change.id.unwrap_or_else(|| {
            let mut random = [0; 16];
            self.fill_random(&mut random);
            uuid::Builder::from_random_bytes(random).into_uuid().to_string()
        });
        let existing = self.find_system_document(VAULT_SECRETS.name, &id)?;
        if is_update && existing.is_none() {
            return Ok(SqlValue::Null);
        }
        let old = existing.as_ref().map(|it| parse_document(&it.body)).transpose()?;
        let secret = change.value.map(|it| self.encrypt_secret(&id, it, meter)).transpose()?;
        let parts = [
            ("name", change.name),
            ("description", change.description),
            ("secret", secret.as_deref()),
        ];
        let members = parts.into_iter().filter_map(|(name, new)| {
            let value = new.map(Value::from).or_else(|| old.as_ref()?.get(name).cloned())?;
            Some((name.to_owned(), value))
        });
        let fields = Value::Object(members.collect()).to_bytes();
        meter.spend(SECRET_UNITS + fields.len() / SECRET_BYTES_PER_UNIT)?;
        if self.writer.overlay.catalog().get(VAULT_SECRETS.name).is_none() {
            let advice = "backups do not contain the Vault key: keep a copy of it";
            self.report_notice("warning", advice);
        }
        let target = self.ensure_collection(&VAULT_SECRETS)?;
        stage_system_document(self.writer, &target, (id.clone(), fields), existing.clone())?;
        // The calling statement may only read, and then never checks its keys.
        let now = self.writer.overlay.document(target.id, &id)?;
        let written = DocumentChange {
            collection: target.id,
            old: existing.map(|record| DocumentVersion::new(&id, record)),
            new: now.map(|record| DocumentVersion::new(&id, record)),
            origin: ChangeOrigin::Sql,
            is_action: false,
            suspends_keys: false,
            position: 0,
        };
        self.check_unique_keys(&written.into(), meter)?;
        Ok(SqlValue::parse(&id, &SqlType::Uuid)?)
    }

    /// Encrypts `plaintext`. Fails if this node's key cannot decrypt an existing secret, so that a
    /// misconfigured leader cannot leave secrets under two keys.
    fn encrypt_secret(
        &self,
        id: &str,
        plaintext: &str,
        meter: &mut SqlMeter,
    ) -> Result<String, HostError> {
        let key = self.writer.overlay.use_vault_key();
        if let Some(table) = self.schema.find_service_view(TableKind::VaultSecrets) {
            let request = ScanRequest {
                limit: Some(1),
                rows_wanted: 1,
                ..ScanRequest::new(&table.table, &[])
            };
            let page =
                sql::scan_page(&self.source(), table, &request, &DocumentAccess::Open, meter)?;
            page.rows.first().map(|row| decrypt_secret(key, row)).transpose()?;
        }
        let ciphertext = require_vault_key(key)?.encrypt(id, plaintext);
        let voters = self.writer.overlay.list_voters_without_vault_key();
        if !voters.is_empty() {
            let message = format!("nodes {voters:?} have not reported the leader's Vault key");
            let hint = "Start every node with the same AERODB_VAULT_KEY or --vault-key-file.";
            return Err(refuse_key(&message, hint).into());
        }
        Ok(ciphertext
            .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "cannot encrypt the secret"))?)
    }
}
