//! Truncated and corrupted dumps are refused. `fixtures/generate` writes the intact ones with
//! pg_dump and mongodump.

use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use memchr::memmem;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tempfile::TempDir;

use crate::{NoteKind, ProjectPlan, SourceError, SourceProject, mongodb, postgres};

const RANDOM_POSITIONS: usize = 100;
/// The gzip header, which no checksum covers.
const GZIP_HEADER_BYTES: usize = 10;
const TAR_BLOCK_BYTES: usize = 512;
/// How pg_dump starts the zlib stream of a block.
const ZLIB_START: [u8; 2] = [0x78, 0x9c];

pub(crate) fn fixture_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("src/fixtures").join(name)
}

/// The same positions in every run.
pub(crate) fn random_positions(range: Range<usize>) -> Vec<usize> {
    let mut rng = StdRng::seed_from_u64(1);
    (0..RANDOM_POSITIONS).map(|_| rng.random_range(range.clone())).collect()
}

/// A copy of a dump, one file of which is damaged.
struct DumpCopy {
    /// The dump's file or directory.
    dump: PathBuf,
    /// The file to damage.
    file: PathBuf,
    /// Its intact content.
    content: Vec<u8>,
    is_mongodb: bool,
    _directory: TempDir,
}

impl DumpCopy {
    /// Copies a dump that is a single file.
    fn of_file(name: &str) -> Self {
        Self::new(name, false)
    }

    /// Copies the directory that contains the named file.
    fn of_directory(name: &str) -> Self {
        Self::new(name, true)
    }

    fn new(name: &str, is_directory: bool) -> Self {
        let (source, directory) = (fixture_path(name), tempfile::tempdir().unwrap());
        let parent = directory.path().join("shop");
        fs::create_dir(&parent).unwrap();
        if is_directory {
            for entry in fs::read_dir(source.parent().unwrap()).unwrap().map(Result::unwrap) {
                fs::copy(entry.path(), parent.join(entry.file_name())).unwrap();
            }
        }
        let file = parent.join(source.file_name().unwrap());
        let copy = Self {
            dump: if is_directory { parent } else { file.clone() },
            file,
            content: fs::read(source).unwrap(),
            is_mongodb: name.starts_with("mongodb"),
            _directory: directory,
        };
        copy.plan_with(&copy.content).unwrap();
        copy
    }

    fn plan(&self) -> Result<ProjectPlan, SourceError> {
        if self.is_mongodb {
            mongodb::open(&self.dump)?.plan()
        } else {
            postgres::open_dump(std::slice::from_ref(&self.dump))?.plan()
        }
    }

    fn plan_with(&self, content: &[u8]) -> Result<ProjectPlan, SourceError> {
        fs::write(&self.file, content).unwrap();
        self.plan()
    }

    /// The start of each occurrence of a marker.
    fn find_all(&self, marker: &[u8]) -> Vec<usize> {
        let found: Vec<usize> = memmem::find_iter(&self.content, marker).collect();
        assert!(!found.is_empty(), "{:?} lacks {marker:?}", self.file);
        found
    }

    /// The end of each occurrence of a marker.
    fn find_ends(&self, marker: &[u8]) -> Vec<usize> {
        self.find_all(marker).into_iter().map(|start| start + marker.len()).collect()
    }

    /// Cuts the file at the boundaries, at random positions, and at the first and last byte, as far
    /// as they are before `end`.
    fn check_cuts_before(&self, end: usize, boundaries: Vec<usize>) {
        let lengths = boundaries.into_iter().chain(random_positions(0..end)).chain([0, end - 1]);
        for length in lengths.filter(|length| *length < end) {
            let result = self.plan_with(&self.content[..length]);
            assert!(result.is_err(), "{:?} was accepted with {length} bytes", self.file);
        }
    }

    fn check_cuts(&self, boundaries: Vec<usize>) {
        self.check_cuts_before(self.content.len(), boundaries);
    }

    fn check_changes(&self, positions: impl IntoIterator<Item = usize>) {
        for position in positions {
            let mut content = self.content.clone();
            content[position] ^= 0xff;
            let result = self.plan_with(&content);
            assert!(result.is_err(), "{:?} was accepted with byte {position} changed", self.file);
        }
    }

    fn check_gzip(&self) {
        let length = self.content.len();
        let trailer = length - 8..length;
        self.check_cuts(trailer.clone().collect());
        self.check_changes(random_positions(GZIP_HEADER_BYTES..length).into_iter().chain(trailer));
    }

    fn check_missing_file(&self) {
        fs::remove_file(&self.file).unwrap();
        assert!(self.plan().is_err(), "{:?} was not missed", self.file);
    }
}

/// The ranges of the zlib streams in a custom archive. Each is one chunk, preceded by its length.
fn find_zlib_streams(copy: &DumpCopy) -> Vec<Range<usize>> {
    let stream = |start: usize| {
        let length = u32::from_le_bytes(copy.content[start - 4..start].try_into().unwrap());
        start..start + length as usize
    };
    copy.find_all(&ZLIB_START).into_iter().map(stream).collect()
}

#[test]
fn damaged_sql_dumps_are_refused() {
    let plain = DumpCopy::of_file("postgres/plain.sql");
    let end = plain.find_ends(b"-- PostgreSQL database dump complete")[0];
    plain.check_cuts_before(end, plain.find_ends(b"\n"));
    DumpCopy::of_file("postgres/plain.sql.gz").check_gzip();
    DumpCopy::of_file("postgres/plain.sql.zst").check_cuts(Vec::new());
}

#[test]
fn damaged_custom_archives_are_refused() {
    for name in ["gzip", "zstd", "none"] {
        let copy = DumpCopy::of_file(&format!("postgres/{name}.dump"));
        // A block starts with its type and the sign byte of its ID. Other matches do no harm.
        let starts = [copy.find_all(&[1, 0]), copy.find_all(&[3, 0])];
        copy.check_cuts(starts.concat());
    }
    let copy = DumpCopy::of_file("postgres/gzip.dump");
    let mut streams = find_zlib_streams(&copy);
    // The last stream is the large object, which is not migrated.
    streams.pop();
    assert_eq!(streams.len(), 3);
    copy.check_changes(streams.into_iter().flatten());

    // Without its second table of contents, the archive is what pg_dump writes to a pipe.
    let redirected = DumpCopy::of_file("postgres/redirected.dump");
    let blocks_end = copy.content.len();
    redirected.plan_with(&redirected.content[..blocks_end]).unwrap();
    for length in random_positions(blocks_end + 1..redirected.content.len()) {
        assert!(redirected.plan_with(&redirected.content[..length]).is_err(), "{length}");
    }
}

#[test]
fn damaged_tar_archives_are_refused() {
    let copy = DumpCopy::of_file("postgres/archive.tar");
    copy.check_cuts((0..copy.content.len()).step_by(TAR_BLOCK_BYTES).collect());
    for magic in copy.find_all(b"ustar") {
        let header = magic - magic % TAR_BLOCK_BYTES;
        copy.check_changes((header..header + TAR_BLOCK_BYTES).step_by(31));
    }
}

#[test]
fn damaged_directory_archives_are_refused() {
    DumpCopy::of_directory("postgres/directory/toc.dat").check_cuts(Vec::new());
    let entries = fs::read_dir(fixture_path("postgres/directory")).unwrap();
    let names = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap());
    let tables: Vec<String> =
        names.filter(|name| name.ends_with(".dat.gz") && !name.starts_with("blob")).collect();
    assert_eq!(tables.len(), 3);
    for name in tables {
        let copy = DumpCopy::of_directory(&format!("postgres/directory/{name}"));
        copy.check_gzip();
        copy.check_missing_file();
    }
}

#[test]
fn damaged_mongodump_archives_are_refused() {
    for name in ["mongodb/shop.archive", "mongodb/oplog.archive"] {
        let copy = DumpCopy::of_file(name);
        copy.check_cuts([copy.find_all(&[0xff; 4]), copy.find_ends(&[0xff; 4])].concat());
    }
    let copy = DumpCopy::of_file("mongodb/shop.archive");
    let orders = fs::read(fixture_path("mongodb/plain/shop/orders.bson")).unwrap();
    let start = copy.find_all(&orders)[0];
    copy.check_changes(start..start + orders.len());
    copy.check_changes(copy.find_ends(b"EOF\0\x01\x12CRC\0"));
    DumpCopy::of_file("mongodb/shop.archive.gz").check_gzip();
}

#[test]
fn damaged_mongodump_directories_are_refused_or_reported() {
    DumpCopy::of_directory("mongodb/gzip/shop/orders.bson.gz").check_gzip();
    DumpCopy::of_directory("mongodb/gzip/shop/orders.metadata.json.gz").check_gzip();
    DumpCopy::of_directory("mongodb/plain/shop/orders.metadata.json").check_cuts(Vec::new());

    // All orders have the same size. A cut between two of them cannot be detected.
    let copy = DumpCopy::of_directory("mongodb/plain/shop/orders.bson");
    let document_bytes = usize::from(copy.content[0]);
    for length in 0..copy.content.len() {
        let plan = copy.plan_with(&copy.content[..length]);
        assert_eq!(plan.is_ok(), length.is_multiple_of(document_bytes), "{length}");
        if let Ok(plan) = plan {
            assert!(plan.notes.iter().any(|note| note.kind == NoteKind::Unverified));
        }
    }
    copy.check_missing_file();
}
