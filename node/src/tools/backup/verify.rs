//! `aerodb backup verify`.

use std::path::Path;

use aerodb_proto::BackupEncryption;
use indicatif::ProgressBar;
use serde_json::json;

use super::unpack::{self, UnpackOptions};
use super::vault_check::VaultKeyVerdict;
use super::{VerifyCommand, keys};
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;
use crate::shared::units;

pub(super) fn run(
    file: &Path,
    command: &VerifyCommand,
    output: CommandOutput,
) -> anyhow::Result<()> {
    let bad =
        |why: String| UserError::failed(format!("{} failed verification", file.display())).why(why);
    let keys = keys::identities(&command.key)?;
    let (mut reader, _) = unpack::open(file)?;
    let header = reader.header().clone();
    let summary = reader.check(|_| {}).map_err(|error| bad(error.to_string()))?;
    if let Some(keys) = &keys {
        let (mut parts, _) = unpack::open(file)?;
        parts.check_keys(keys).map_err(|error| bad(error.to_string()))?;
    }
    let mut checked = vec!["checksums"];
    let mut vault_verdict = None;
    if !command.checksums {
        let vault_key = command.vault_key.read(None)?;
        if header.encryption() == BackupEncryption::Age && keys.is_none() {
            return Err(UserError::usage(
                "the backup is encrypted, and the test restore requires its key",
            )
            .why("all checksums match")
            .remedy(
                "specify the key with --key-file, or verify only the checksums with \
                     --checksums",
            )
            .into());
        }
        let scratch = command.scratch.clone().unwrap_or_else(std::env::temp_dir);
        unpack::check_room(&scratch, header.content_bytes)
            .map_err(|error| error.remedy("specify another directory with --scratch"))?;
        let folder = tempfile::Builder::new().prefix("aerodb-verify-").tempdir_in(&scratch)?;
        let (path, state) = (file, folder.path().join("state"));
        let unpacking = UnpackOptions { path, keys: keys.as_ref(), state: &state, durable: false };
        let engine =
            unpacking.run(&ProgressBar::hidden()).map_err(|error| bad(format!("{error:#}")))?;
        let digest = engine.view()?.collections_digest().map_err(|error| bad(error.to_string()))?;
        if digest != summary.digest {
            return Err(bad(format!(
                "the restored documents have digest {digest}, expected {}",
                summary.digest
            ))
            .into());
        }
        let verdict = VaultKeyVerdict::test_key(&engine, vault_key.as_ref())?;
        verdict.verify(output)?;
        vault_verdict = Some(verdict);
        checked.push("restore");
    }
    let value = json!({
        "file": file, "checked": checked, "revision": header.revision, "digest": summary.digest,
        "parts": header.parts, "content_bytes": header.content_bytes, "vault_key": vault_verdict,
    });
    Ok(output.result(&value, || {
        let what = if command.checksums {
            "all checksums match"
        } else {
            "all checksums match and the test restore succeeded"
        };
        format!(
            "verified {}: {what} ({}, revision {})",
            file.display(),
            units::bytes(header.content_bytes),
            header.revision
        )
    })?)
}
