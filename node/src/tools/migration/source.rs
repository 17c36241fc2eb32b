//! Detects the kind of source project from a connection string, a directory's layout, or a file's
//! first bytes.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use aerodb_file_formats::TextEncoding;
use aerodb_migration::{SourceError, SourceProject, mongodb, pocketbase, postgres};
use flate2::read::GzDecoder;

use crate::shared::exit::UserError;

/// The number of bytes read to detect a file's format.
const BEGINNING_BYTES: u64 = 1 << 13;
/// The magic number of a `mongodump` archive.
const MONGO_ARCHIVE: [u8; 4] = [0x6d, 0xe2, 0x99, 0x81];
/// Maximum entries examined per directory.
const ENTRIES_MAX: usize = 10_000;

/// A project, before it is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ProjectSource {
    /// PostgreSQL dumps: scripts, archives, or a directory-format archive.
    PostgresDump(Vec<PathBuf>),
    /// A PostgreSQL connection string.
    PostgresDatabase(String),
    /// A PocketBase data directory.
    PocketBase(PathBuf),
    /// A `mongodump` directory or archive.
    MongoDump(PathBuf),
}

/// The options that affect how a source is read.
pub(super) struct SourceOptions {
    pub(super) access: postgres::AccessOptions,
    /// `--confirm-emails`.
    pub(super) confirms_emails: bool,
}

impl ProjectSource {
    /// Detects the source that the command's arguments name.
    pub(super) fn find(sources: &[String]) -> Result<Self, UserError> {
        if let [one] = sources {
            if let Some(source) = of_address(one)? {
                return Ok(source);
            }
            let path = Path::new(one);
            if path.is_dir() {
                return of_folder(path);
            }
        }
        let mut dumps = Vec::new();
        for source in sources {
            if source.contains("://") {
                return Err(UserError::usage(
                    "a connection string cannot be combined with other sources",
                )
                .why("more than one SOURCE was given")
                .remedy("specify either the connection string or the files of one dump"));
            }
            match of_file(Path::new(source))? {
                Self::PostgresDump(mut files) => dumps.append(&mut files),
                other if sources.len() == 1 => return Ok(other),
                _ => {
                    return Err(UserError::usage(format!("{source} is not a PostgreSQL dump"))
                        .why("only PostgreSQL dumps can consist of multiple files"));
                }
            }
        }
        Ok(Self::PostgresDump(dumps))
    }

    /// Opens the source. This blocks, possibly for a long time.
    pub(super) fn open(
        &self,
        options: SourceOptions,
    ) -> Result<Box<dyn SourceProject>, SourceError> {
        let SourceOptions { access, confirms_emails } = options;
        Ok(match self {
            Self::PostgresDump(files) => Box::new(postgres::open_dump_with(files, &access)?),
            Self::PostgresDatabase(address) => Box::new(postgres::open_database(address, &access)?),
            Self::PocketBase(folder) => {
                Box::new(pocketbase::open(folder)?.with_confirmed_emails(confirms_emails))
            }
            Self::MongoDump(folder) => Box::new(mongodb::open(folder)?),
        })
    }

    /// Whether the source lists files but does not contain them.
    pub(super) fn lacks_file_content(&self) -> bool {
        matches!(self, Self::PostgresDump(_) | Self::PostgresDatabase(_))
    }

    /// The directories to search for the project's functions and configuration.
    pub(super) fn folders(&self) -> Vec<PathBuf> {
        let parent = |path: &Path| {
            let absolute = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
            absolute.parent().map_or_else(|| absolute.clone(), Path::to_owned)
        };
        match self {
            Self::PostgresDump(files) => files.iter().map(|file| parent(file)).collect(),
            Self::PostgresDatabase(_) => std::env::current_dir().into_iter().collect(),
            Self::PocketBase(folder) | Self::MongoDump(folder) => vec![parent(folder)],
        }
    }
}

fn of_address(text: &str) -> Result<Option<ProjectSource>, UserError> {
    let Some((scheme, _)) = text.split_once("://") else { return Ok(None) };
    match scheme.to_ascii_lowercase().as_str() {
        "postgres" | "postgresql" => Ok(Some(ProjectSource::PostgresDatabase(text.to_owned()))),
        "mongodb" | "mongodb+srv" => {
            Err(UserError::usage("MongoDB can be migrated only from a dump")
                .remedy("run `mongodump --uri URI --out dump`, then `aerodb move dump`"))
        }
        // Do not print the URL, which may contain a password.
        _ => Err(UserError::usage(format!("unsupported source scheme {scheme}://"))
            .remedy("specify a postgres:// connection string, a dump, or a directory")),
    }
}

fn of_folder(folder: &Path) -> Result<ProjectSource, UserError> {
    for place in [folder.to_owned(), folder.join("pb_data")] {
        if place.join("data.db").is_file() {
            return Ok(ProjectSource::PocketBase(place));
        }
    }
    let files = entries(folder)?;
    if files.iter().any(|file| file.ends_with("toc.dat")) {
        return Ok(ProjectSource::PostgresDump(vec![folder.to_owned()]));
    }
    // `mongodump` writes a directory for each database.
    let below = files.iter().filter(|file| file.is_dir()).filter_map(|file| entries(file).ok());
    if files.iter().cloned().chain(below.flatten()).any(|file| is_named(&file, "bson")) {
        return Ok(ProjectSource::MongoDump(folder.to_owned()));
    }
    let mut dumps: Vec<PathBuf> =
        files.into_iter().filter(|file| is_named(file, "sql") && file.is_file()).collect();
    if dumps.is_empty() {
        return Err(UserError::usage(format!("no project found in {}", folder.display()))
            .why(
                "the directory contains no .sql files, PocketBase data.db, or mongodump .bson \
                 files",
            )
            .remedy("specify the dump file or the directory that contains it"));
    }
    // Read schema files before data files.
    dumps.sort_by_key(|file| {
        let name = file.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        (name.contains("data"), name)
    });
    Ok(ProjectSource::PostgresDump(dumps))
}

fn entries(folder: &Path) -> Result<Vec<PathBuf>, UserError> {
    let listed = std::fs::read_dir(folder).map_err(|error| unreadable(folder, &error))?;
    Ok(listed.filter_map(|entry| Some(entry.ok()?.path())).take(ENTRIES_MAX).collect())
}

/// Whether a file has this extension, compressed or not.
fn is_named(file: &Path, extension: &str) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    name.trim_end_matches(".gz").ends_with(&format!(".{extension}"))
}

/// Whether these bytes start a `mongodump` archive, optionally gzipped.
fn is_mongo_archive(beginning: &[u8]) -> bool {
    let mut unpacked = [0; MONGO_ARCHIVE.len()];
    let is_packed = GzDecoder::new(beginning).read_exact(&mut unpacked).is_ok();
    beginning.starts_with(&MONGO_ARCHIVE) || (is_packed && unpacked == MONGO_ARCHIVE)
}

fn of_file(file: &Path) -> Result<ProjectSource, UserError> {
    let mut beginning = Vec::new();
    File::open(file)
        .and_then(|open| open.take(BEGINNING_BYTES).read_to_end(&mut beginning))
        .map_err(|error| unreadable(file, &error))?;
    let folder = || match file.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    };
    let is_dump = || Ok(ProjectSource::PostgresDump(vec![file.to_owned()]));
    match &beginning[..] {
        [] => Err(UserError::usage(format!("{} is empty", file.display()))),
        // `pg_dump -Fc` and `-Ft` archives, and zstd-compressed files.
        [b'P', b'G', b'D', b'M', b'P', ..]
        | [b't', b'o', b'c', b'.', b'd', b'a', b't', 0, ..]
        | [0x28, 0xb5, 0x2f, 0xfd, ..] => is_dump(),
        [b'S', b'Q', b'L', b'i', b't', b'e', b' ', ..] => Ok(ProjectSource::PocketBase(folder())),
        [b'P', b'K', 3, 4, ..] => {
            Err(UserError::usage(format!("{} is a ZIP archive", file.display()))
                .remedy("extract it, then specify the directory"))
        }
        archive if is_mongo_archive(archive) => Ok(ProjectSource::MongoDump(file.to_owned())),
        _ if is_named(file, "bson") => Ok(ProjectSource::MongoDump(folder())),
        [0x1f, 0x8b, ..] => is_dump(),
        text if TextEncoding::by_mark(text).is_some() || !text.contains(&0) => is_dump(),
        _ => Err(UserError::usage(format!("{} is not a supported source", file.display()))
            .why("the file is binary, or UTF-16 without a byte order mark")
            .remedy("specify a pg_dump dump, a pb_data directory, or a mongodump directory")),
    }
}

fn unreadable(path: &Path, error: &std::io::Error) -> UserError {
    UserError::usage(format!("cannot read {}", path.display())).why(error.to_string())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::Compression;
    use flate2::write::GzEncoder;

    use super::*;

    #[test]
    fn project_source_is_known_by_its_content() {
        let folder = tempfile::tempdir().unwrap();
        let write = |name: &str, content: &[u8]| {
            let file = folder.path().join(name);
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(&file, content).unwrap();
            file
        };
        let find = |path: &Path| {
            ProjectSource::find(&[path.display().to_string()]).map_err(|error| error.to_string())
        };
        let schema = write("sql/schema.sql", b"CREATE TABLE a ();");
        let data = write("sql/data.sql", b"COPY a FROM stdin;");
        let both = ProjectSource::PostgresDump(vec![schema.clone(), data]);
        assert_eq!(find(&folder.path().join("sql")), Ok(both));
        assert_eq!(find(&schema), Ok(ProjectSource::PostgresDump(vec![schema])));
        write("app/pb_data/data.db", b"SQLite format 3\0");
        let base = folder.path().join("app/pb_data");
        assert_eq!(find(&folder.path().join("app")), Ok(ProjectSource::PocketBase(base.clone())));
        assert_eq!(find(&base.join("data.db")), Ok(ProjectSource::PocketBase(base)));
        write("dump/app/users.bson.gz", b"\x1f\x8b");
        let dump = folder.path().join("dump");
        assert_eq!(find(&dump), Ok(ProjectSource::MongoDump(dump)));
        for (name, content) in [
            ("a.dump", &b"PGDMP\x01\0"[..]),
            ("a.tar", &b"toc.dat\0\0"[..]),
            ("a.sql.zst", &b"\x28\xb5\x2f\xfd\0"[..]),
        ] {
            let archive = write(name, content);
            assert_eq!(find(&archive), Ok(ProjectSource::PostgresDump(vec![archive])), "{name}");
        }
        let contents = write("folder/toc.dat", b"PGDMP\x01\0");
        let folder_archive = contents.parent().unwrap().to_owned();
        let found = find(&folder_archive);
        assert_eq!(found, Ok(ProjectSource::PostgresDump(vec![folder_archive])));
        assert!(find(&write("a.png", b"\x89PNG\0\0")).is_err());
        assert!(find(&folder.path().join("missing")).is_err());
    }

    #[test]
    fn archives_of_mongodump_are_known_packed_or_not() {
        let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
        packed.write_all(&MONGO_ARCHIVE).unwrap();
        assert!(is_mongo_archive(&packed.finish().unwrap()));
        assert!(is_mongo_archive(&[&MONGO_ARCHIVE[..], b"more"].concat()));
        assert!(!is_mongo_archive(b"SELECT"));
    }

    #[test]
    fn addresses_other_than_of_postgres_are_refused_without_their_passwords() {
        let find = |address: &str| ProjectSource::find(&[address.to_owned()]);
        assert!(matches!(find("postgresql://a:b@c/d"), Ok(ProjectSource::PostgresDatabase(_))));
        for address in ["mongodb://a:secret@c", "mysql://a:secret@c"] {
            assert!(!find(address).unwrap_err().to_string().contains("secret"), "{address}");
        }
    }
}
