//! One object: a backup file with one part. It knows its own name, so that one in the place of
//! another is found, too.

use aerodb_backup_format::{ArchiveReader, ArchiveWriter, BackupRecipients, Identities};
use aerodb_proto::BackupHeader;

use crate::error::{Error, Result};

/// The name of the part.
const CONTENT: &str = "content";
/// The folder of objects that are not encrypted.
const OPEN: &str = "open";
/// Characters of a digest that name the public keys of a folder.
const KEYS_CHARS: usize = 16;

/// Kinds of objects, each with a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ObjectKind {
    /// Pairs of the state.
    Ranges,
    /// Entries of the log.
    Log,
    /// What users have stored.
    Files,
    /// Names of such files.
    Lists,
}

impl ObjectKind {
    /// All kinds.
    pub const ALL: [Self; 4] = [Self::Ranges, Self::Log, Self::Files, Self::Lists];

    /// Their folder within `folder`, which is that of some public keys.
    pub fn folder(self, folder: &str) -> String {
        let kind = match self {
            Self::Ranges => "ranges",
            Self::Log => "log",
            Self::Files => "files",
            Self::Lists => "lists",
        };
        format!("{folder}/{kind}")
    }

    /// The object `name` of this kind.
    pub fn object(self, folder: &str, name: &str) -> String {
        format!("{}/{name}", self.folder(folder))
    }

    /// The object of this kind that has `hash`.
    pub fn hashed(self, folder: &str, hash: &[u8]) -> String {
        let hash = hex::encode(hash);
        self.object(folder, &hash)
    }
}

/// Makes objects out of their content. Cheap to clone.
#[derive(Clone)]
pub struct ObjectSealer {
    cluster_id: String,
    recipients: Option<BackupRecipients>,
    folder: String,
    /// Hashes that name objects are keyed, so that a reader of the target learns no content.
    hash_key: [u8; 32],
}

impl ObjectSealer {
    /// Seals objects of a cluster, for these public keys if there are any.
    ///
    /// # Errors
    /// When one is none.
    pub fn new(cluster_id: &str, recipients: &[String], hash_key: [u8; 32]) -> Result<Self> {
        let keys = BackupRecipients::parse(recipients.iter().map(String::as_str))
            .map_err(|error| Error::Settings(error.to_string()))?;
        let mut sorted: Vec<_> = recipients.iter().map(|key| key.trim()).collect();
        sorted.sort_unstable();
        sorted.dedup();
        let folder = match keys.is_empty() {
            true => OPEN.to_owned(),
            false => blake3::hash(sorted.join(" ").as_bytes()).to_hex()[..KEYS_CHARS].to_owned(),
        };
        let recipients = Some(keys).filter(|keys| !keys.is_empty());
        Ok(Self { cluster_id: cluster_id.to_owned(), recipients, folder, hash_key })
    }

    /// The folder of the objects.
    pub fn folder(&self) -> &str {
        &self.folder
    }

    /// Whether a secret key is needed to read them.
    pub fn encrypts(&self) -> bool {
        self.recipients.is_some()
    }

    /// The hash that names an object with this content.
    pub fn hash(&self, content: &[u8]) -> Vec<u8> {
        blake3::keyed_hash(&self.hash_key, content).as_bytes().to_vec()
    }

    /// The object `name`, encrypted if there are public keys.
    ///
    /// # Errors
    /// When it cannot be encrypted.
    pub fn seal(&self, name: &str, content: &[u8]) -> Result<Vec<u8>> {
        self.write(name, content, self.recipients.clone())
    }

    /// The object `name`, which nodes must be able to read.
    ///
    /// # Errors
    /// As [`ObjectSealer::seal`].
    pub fn seal_open(&self, name: &str, content: &[u8]) -> Result<Vec<u8>> {
        self.write(name, content, None)
    }

    fn write(
        &self,
        name: &str,
        content: &[u8],
        recipients: Option<BackupRecipients>,
    ) -> Result<Vec<u8>> {
        let content_bytes = content.len() as u64;
        let header = BackupHeader {
            id: name.to_owned(),
            cluster_id: self.cluster_id.clone(),
            parts: 1,
            content_bytes,
            ..BackupHeader::default()
        };
        let write = || {
            // Only pages that are written take memory. Growing would leave copies behind.
            let object = Vec::with_capacity(content.len());
            let mut writer = ArchiveWriter::begin(object, header, recipients)?;
            writer.add(CONTENT, content_bytes, content)?;
            writer.finish(String::new())
        };
        write().map_err(|error: std::io::Error| Error::Target(format!("{name}: {error}")))
    }
}

/// Checks every checksum of the object `name`, without a key.
///
/// # Errors
/// When it is damaged, cut short, or another object.
pub fn check_object(name: &str, object: &[u8]) -> Result<()> {
    let mut reader = read(name, object)?;
    reader.check(|_| {}).map(drop).map_err(Error::object(name))
}

/// The content of the object `name`.
///
/// # Errors
/// As [`check_object`], and when there is no key to an encrypted one.
pub fn open_object(name: &str, object: &[u8], keys: Option<&Identities>) -> Result<Vec<u8>> {
    let mut reader = read(name, object)?;
    let part = reader.part().map_err(Error::object(name))?;
    let part = part.ok_or_else(|| Error::damaged(name, "nothing"))?;
    let mut content = Vec::new();
    reader.extract(&part, keys, &mut content).map_err(Error::object(name))?;
    reader.finish().map_err(Error::object(name))?;
    Ok(content)
}

fn read<'o>(name: &str, object: &'o [u8]) -> Result<ArchiveReader<&'o [u8]>> {
    let reader = ArchiveReader::open(object).map_err(Error::object(name))?;
    match reader.header().id == name {
        true => Ok(reader),
        false => Err(Error::damaged(
            name,
            "object name mismatch: the name in its header differs from the name it is stored under",
        )),
    }
}
