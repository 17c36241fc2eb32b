//! Keys of encrypted backups, in the form of age: a recipient (`age1…`) suffices to write a backup,
//! and only its identity (`AGE-SECRET-KEY-…`) can read it.

use std::collections::BTreeSet;
use std::io::{BufReader, Read};
use std::iter;
use std::sync::Arc;

use aerodb_proto::{BackupEncryption, BackupHeader};
use age::secrecy::ExposeSecret;
use age::{Identity, Recipient};

use crate::error::{Error, Result};

/// Public keys that a backup is encrypted for: the identity of any of them can read it. Cheap to
/// clone.
#[derive(Clone)]
pub struct BackupRecipients {
    keys: Arc<[Box<dyn Recipient + Send + Sync>]>,
    /// The same as texts, in order.
    texts: BTreeSet<String>,
}

impl BackupRecipients {
    /// Reads public keys, one each.
    ///
    /// # Errors
    /// When one is none.
    pub fn parse<'t>(texts: impl IntoIterator<Item = &'t str>) -> Result<Self> {
        let texts: BTreeSet<_> = texts.into_iter().map(|text| text.trim().to_owned()).collect();
        let keys = texts.iter().map(|text| recipient(text)).collect::<Result<_>>()?;
        Ok(Self { keys, texts })
    }

    /// Whether a backup with this header was begun for these keys and no others.
    pub fn are_of(&self, header: &BackupHeader) -> bool {
        header.encryption() == BackupEncryption::Age && header.recipients == self.digest(&header.id)
    }

    /// A digest for the header of the backup `id`.
    pub(crate) fn digest(&self, id: &str) -> Vec<u8> {
        let mut hash = blake3::Hasher::new();
        for text in [id].into_iter().chain(self.texts.iter().map(String::as_str)) {
            hash.update(text.as_bytes()).update(b"\0");
        }
        hash.finalize().as_bytes().to_vec()
    }

    /// True when there is no key.
    pub fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    pub(crate) fn encryptor(&self) -> std::io::Result<age::Encryptor> {
        let recipients = self.keys.iter().map(|one| &**one as &dyn Recipient);
        age::Encryptor::with_recipients(recipients)
            .map_err(|error| std::io::Error::other(error.to_string()))
    }
}

/// Keys of older versions of age still do; they just resist no quantum computer.
#[allow(deprecated)]
fn recipient(text: &str) -> Result<Box<dyn Recipient + Send + Sync>> {
    if let Ok(key) = text.parse::<age::x25519::Recipient>() {
        return Ok(Box::new(key));
    }
    match text.parse::<age::pq::Recipient>() {
        Ok(key) => Ok(Box::new(key)),
        Err(_) if text.contains("SECRET") => {
            Err(Error::Key("expected an age public key (age1...), but got a secret key".to_owned()))
        }
        Err(why) => Err(Error::Key(format!("invalid age public key: {why}"))),
    }
}

/// Secret keys, one of which may open a backup.
pub struct Identities(Vec<Box<dyn Identity + Send + Sync>>);

impl Identities {
    /// Reads a key file, as `aerodb backup key` and `age-keygen` write it.
    ///
    /// # Errors
    /// When it is none.
    pub fn read(file: impl Read) -> Result<Self> {
        let wrong = |why: String| Error::Key(format!("invalid key file: {why}"));
        let parsed = age::IdentityFile::from_buffer(BufReader::new(file))
            .map_err(|error| wrong(error.to_string()))?;
        let identities = parsed.into_identities().map_err(|error| wrong(error.to_string()))?;
        match identities.is_empty() {
            true => Err(wrong("no AGE-SECRET-KEY line found".to_owned())),
            false => Ok(Self(identities)),
        }
    }

    /// Which of them open a file of age that begins with `head`.
    pub(crate) fn that_open(&self, head: &[u8]) -> Vec<bool> {
        let opens = |key: &dyn Identity| {
            age::Decryptor::new(head).is_ok_and(|file| file.decrypt(iter::once(key)).is_ok())
        };
        self.0.iter().map(|key| opens(&**key)).collect()
    }

    /// Decrypts `input`, a file of age.
    pub(crate) fn open<R: Read>(&self, input: R) -> Result<age::stream::StreamReader<R>> {
        let opened = age::Decryptor::new(input)
            .and_then(|file| file.decrypt(self.0.iter().map(|key| &**key as _)));
        opened.map_err(|error| match error {
            age::DecryptError::Io(error) => Error::unwrapped(error, Error::Read),
            age::DecryptError::NoMatchingKeys => {
                Error::Key("the backup was encrypted with a different key".to_owned())
            }
            other => Error::Key(format!("cannot decrypt the backup: {other}")),
        })
    }
}

/// A new key: its secret and its public text.
pub fn new_identity() -> (String, String) {
    let key = age::pq::Identity::generate();
    (key.to_string().expose_secret().to_owned(), key.to_public().to_string())
}
