//! Keys of encrypted backups, from flags and files.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use aerodb_backup_format::{BackupRecipients, Identities, new_identity};

use super::KeyArgs;
use super::file::with_ending;
use crate::shared::exit::UserError;
use crate::shared::output::CommandOutput;

/// Recipients of a new backup: public keys, or files that hold some. None when it is not encrypted.
pub(super) fn recipients(given: &[String]) -> Result<Option<BackupRecipients>, UserError> {
    let keys = public_texts(given)?;
    if given.is_empty() {
        return Ok(None);
    }
    let parsed = BackupRecipients::parse(keys.iter().map(String::as_str));
    let parsed = parsed.and_then(|keys| match keys.is_empty() {
        true => Err(aerodb_backup_format::Error::Key("no public key was given".to_owned())),
        false => Ok(Some(keys)),
    });
    parsed.map_err(|error| {
        UserError::usage(error.to_string())
            .remedy("generate a key pair with `aerodb backup key FILE`")
    })
}

/// Public keys as texts, of which some are given and others in files that are.
pub(super) fn public_texts(given: &[String]) -> Result<Vec<String>, UserError> {
    let mut keys = Vec::new();
    for text in given.iter().map(|text| text.trim()).filter(|text| !text.is_empty()) {
        if text.starts_with("age1") || text.contains("SECRET") {
            keys.push(text.to_owned());
            continue;
        }
        let read = aerodb_file_formats::read_text(Path::new(text));
        let read = read.map_err(|error| {
            UserError::usage(format!("cannot read the public key {text}")).why(error.to_string())
        })?;
        keys.extend(
            read.lines()
                .map(str::trim)
                .filter(|line| !line.is_empty() && !line.starts_with('#'))
                .map(str::to_owned),
        );
    }
    Ok(keys)
}

/// Keys for an encrypted backup, if a key file is given.
pub(super) fn identities(args: &KeyArgs) -> Result<Option<Identities>, UserError> {
    let Some(path) = &args.key_file else { return Ok(None) };
    let wrong = |why: String| {
        UserError::usage(format!("cannot use the key file {}", path.display())).why(why)
    };
    let file = File::open(path).map_err(|error| wrong(error.to_string()))?;
    Identities::read(file).map(Some).map_err(|error| wrong(error.to_string()))
}

/// Makes a pair of keys: the secret one in `path`, which only its owner may read, and the public
/// one beside it.
pub(super) fn make(path: &Path, output: CommandOutput) -> anyhow::Result<()> {
    let (secret, public) = new_identity();
    let public_path = with_ending(path, ".pub");
    for (path, text, mode) in [(path, &secret, 0o600), (public_path.as_path(), &public, 0o644)] {
        let made = OpenOptions::new().write(true).create_new(true).mode(mode).open(path);
        let written = made.and_then(|mut file| {
            writeln!(file, "{text}")?;
            file.sync_all()
        });
        written.map_err(|error| {
            UserError::usage(format!("cannot write {}", path.display()))
                .why(error.to_string())
                .remedy("specify a file that does not exist yet")
        })?;
    }
    let value = serde_json::json!({"secret_key": path, "public_key": public_path});
    Ok(output.result(&value, || {
        format!(
            "{}  secret key for decrypting backups: keep two copies, separate from the \
             backups\n{}  public key for encrypting them: aerodb backup create DIR --recipient {}",
            path.display(),
            public_path.display(),
            public_path.display()
        )
    })?)
}
