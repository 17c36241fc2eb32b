//! Keeps the plaintext of Vault secrets out of the Raft log. Once a command has encrypted or
//! decrypted a secret, its stored results and outbox jobs are *sealed*: encrypted with the Vault
//! key. All of them are sealed, because SQL can derive any value from a secret.

use aerodb_proto::{Outcome, SqlResults, outcome};
use prost::Message;

use crate::base::vault_key::VaultKey;
use crate::catalog::sql::rows::parse_document;
use crate::catalog::sql::to_refusal;
use crate::catalog::sql::vault::refuse_key;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::decide::overlay::Overlay;
use crate::document::json::Value;

const RESULTS_CONTEXT: &str = "results";

fn refuse_unsealed() -> DecideError {
    refusal("internal", "cannot encrypt with the Vault key").into()
}

impl Overlay {
    /// Returns the key, and records that the command handles plaintext.
    pub(in crate::decide) fn use_vault_key(&self) -> Option<&VaultKey> {
        self.sql.has_secrets.set(true);
        self.limits().vault_key.as_ref()
    }

    fn find_sealing_key(&self) -> Option<&VaultKey> {
        self.limits().vault_key.as_ref().filter(|_| self.sql.has_secrets.get())
    }

    pub(in crate::decide::sql) fn seal_results(
        &self,
        results: SqlResults,
    ) -> Result<SqlResults, DecideError> {
        let Some(key) = self.find_sealing_key() else { return Ok(results) };
        let sealed = key.encrypt_bytes(RESULTS_CONTEXT, &results.encode_to_vec());
        Ok(SqlResults { sealed: sealed.ok_or_else(refuse_unsealed)?.into(), ..Default::default() })
    }

    /// Moves the `data` of the outbox job `id` into `sealed_data`.
    pub(in crate::decide::sql) fn seal_job(
        &self,
        id: &str,
        fields: Vec<u8>,
    ) -> Result<Vec<u8>, DecideError> {
        let Some(key) = self.find_sealing_key() else { return Ok(fields) };
        let Ok(Value::Object(mut members)) = parse_document(&fields) else {
            return Err(refuse_unsealed());
        };
        for (name, value) in members.iter_mut().filter(|(name, _)| name == "data") {
            let sealed = key.encrypt(id, value.to_bytes()).ok_or_else(refuse_unsealed)?;
            (*name, *value) = ("sealed_data".to_owned(), sealed.as_str().into());
        }
        Ok(Value::Object(members).to_bytes())
    }

    /// Turns a stored outcome into the response for its caller.
    #[inline]
    pub(in crate::decide) fn unseal_outcome(&self, outcome: &mut Outcome) {
        if let Some(outcome::Result::Sql(results)) = &outcome.result
            && !results.sealed.is_empty()
        {
            outcome.result = Some(self.unseal_results(&results.sealed));
        }
    }

    fn unseal_results(&self, sealed: &[u8]) -> outcome::Result {
        let key = self.limits().vault_key.as_ref();
        let encoded = key.and_then(|key| key.decrypt_bytes(RESULTS_CONTEXT, sealed));
        match encoded.and_then(|encoded| SqlResults::decode(&encoded[..]).ok()) {
            Some(results) => outcome::Result::Sql(results),
            None => outcome::Result::Refusal(to_refusal(&refuse_key(
                "the transaction has committed, but the leader cannot decrypt its result",
                "Start every node with the original Vault key.",
            ))),
        }
    }
}
