use std::io::Cursor;

use aerodb_proto::{BackupHeader, BackupSummary};

use super::*;

const FILES: [(&str, usize); 4] =
    [("state/CURRENT", 16), ("state/000007.sst", 700_000), ("state/x", 0), ("state/y", 1)];

fn content(name: &str, bytes: usize) -> Vec<u8> {
    // Neither all alike nor random: compression has something to do.
    let seed = name.len();
    (0..bytes).map(|at| (at.wrapping_mul(2_654_435_761) >> (13 + seed % 3)) as u8 & 0x3f).collect()
}

fn header() -> BackupHeader {
    let content_bytes = FILES.iter().map(|(_, bytes)| *bytes as u64).sum();
    BackupHeader {
        id: "b1".to_owned(),
        revision: 7,
        parts: FILES.len() as u64,
        content_bytes,
        ..BackupHeader::default()
    }
}

fn write(recipients: Option<BackupRecipients>) -> Vec<u8> {
    let mut writer = ArchiveWriter::begin(Vec::new(), header(), recipients).unwrap();
    for (name, bytes) in FILES {
        writer.add(name, bytes as u64, &*content(name, bytes)).unwrap();
    }
    writer.finish("d1".to_owned()).unwrap()
}

fn read(backup: &[u8], keys: Option<&Identities>) -> Result<Vec<(String, Vec<u8>)>> {
    let mut reader = ArchiveReader::open(backup)?;
    let mut found = Vec::new();
    while let Some(part) = reader.part()? {
        let mut bytes = Vec::new();
        reader.extract(&part, keys, &mut bytes)?;
        found.push((part.name, bytes));
    }
    Ok(found)
}

fn check(backup: &[u8]) -> Result<BackupSummary> {
    ArchiveReader::open(backup)?.check(|_| {})
}

fn all() -> Vec<(String, Vec<u8>)> {
    FILES.iter().map(|(name, bytes)| ((*name).to_owned(), content(name, *bytes))).collect()
}

#[test]
fn backup_reads_back_with_and_without_a_key() {
    let plain = write(None);
    assert!(plain.len() < 600_000, "it is compressed: {}", plain.len());
    assert_eq!(read(&plain, None).unwrap(), all());
    assert_eq!(check(&plain).unwrap().digest, "d1");
    let mut reader = ArchiveReader::open(Cursor::new(&plain)).unwrap();
    assert_eq!(reader.summary().unwrap().digest, "d1");
    assert_eq!(reader.part().unwrap().unwrap().name, FILES[0].0, "it goes on behind the header");
    let entries = reader.directory().unwrap();
    for (number, entry) in entries.iter().enumerate().rev() {
        reader.seek_part(number as u64, entry.offset).unwrap();
        let (part, mut bytes) = (reader.part().unwrap().unwrap(), Vec::new());
        assert_eq!(entry.part.as_ref(), Some(&part));
        reader.extract(&part, None, &mut bytes).unwrap();
        assert_eq!((part.name, bytes), all()[number]);
    }

    let ((secret, public), (other, _)) = (new_identity(), new_identity());
    let sealed = write(Some(BackupRecipients::parse([public.as_str()]).unwrap()));
    let key = |text: &str| Identities::read(format!("# a comment\n{text}\n").as_bytes()).unwrap();
    assert_eq!(read(&sealed, Some(&key(&secret))).unwrap(), all());
    assert_eq!(check(&sealed).unwrap().digest, "d1", "checksums need no key");
    for keys in [None, Some(&key(&other))] {
        assert!(matches!(read(&sealed, keys), Err(Error::Key(_))));
    }
    assert!(
        BackupRecipients::parse([secret.as_str()])
            .is_err_and(|error| error.to_string().contains("public"))
    );
}

/// A backup for one key that was continued for another, as earlier versions did.
#[test]
fn backup_with_parts_for_different_keys_is_found() {
    let ((one, one_public), (other, other_public)) = (new_identity(), new_identity());
    let recipients = |keys: &[&str]| BackupRecipients::parse(keys.iter().copied()).unwrap();
    let keys = |texts: &[&str]| Identities::read(texts.join("\n").as_bytes()).unwrap();
    let check = |backup: &[u8], texts: &[&str]| {
        let checked = ArchiveReader::open(Cursor::new(backup)).unwrap().check_keys(&keys(texts));
        checked.err().map(|error| error.to_string()).unwrap_or_default()
    };
    let whole = write(Some(recipients(&[&one_public])));
    assert_eq!((check(&whole, &[&one]), check(&whole, &[&other, &one])), <_>::default());
    assert!(check(&whole, &[&other]).contains("a different key"));
    let both = write(Some(recipients(&[&one_public, &other_public])));
    assert_eq!((check(&both, &[&one]), check(&both, &[&other])), <_>::default());

    let mut reader = ArchiveReader::open(&whole[..whole.len() / 2]).unwrap();
    while reader.record().is_ok() {}
    let (entries, end) = (reader.entries().to_vec(), reader.whole_bytes());
    let (begun, next) = (whole[..end as usize].to_vec(), recipients(&[&other_public]));
    assert!(!next.are_of(reader.header()) && recipients(&[&one_public]).are_of(reader.header()));
    let mut writer = ArchiveWriter::resume(begun, end, entries, Some(next));
    for (name, bytes) in &FILES[1..] {
        writer.add(name, *bytes as u64, &*content(name, *bytes)).unwrap();
    }
    let mixed = writer.finish("d1".to_owned()).unwrap();
    assert_eq!(read(&mixed, Some(&keys(&[&one, &other]))).unwrap(), all());
    assert!(check(&mixed, &[&one, &other]).contains("parts from 2 onward"));
}

/// One changed bit and one lost end are found wherever they are, by reading as by checking, and
/// named.
#[test]
fn backup_damage_is_found_everywhere_and_named() {
    let whole = write(None);
    let places =
        (0..200).chain((200..whole.len()).step_by(9_973)).chain(whole.len() - 200..whole.len());
    for at in places {
        let mut changed = whole.clone();
        changed[at] ^= 0x10;
        assert!(check(&changed).is_err(), "bit at {at}");
        assert!(check(&whole[..at]).is_err(), "cut at {at}");
        assert!(
            ArchiveReader::open(Cursor::new(&whole[..at]))
                .and_then(|mut reader| reader.summary())
                .is_err(),
            "cut at {at}"
        );
    }
    let middle = whole.len() / 2;
    let mut changed = whole.clone();
    changed[middle] ^= 1;
    for error in [
        check(&changed).unwrap_err(),
        read(&changed, None).unwrap_err(),
        check(&whole[..middle]).unwrap_err(),
    ] {
        assert!(error.to_string().contains("in part state/000007.sst"), "{error}");
    }
    assert!(matches!(check(b"PK\x03\x04 some zip archive"), Err(Error::NotABackup)));
}

/// A file that was cut off goes on behind its last whole part, and is then the same as one written
/// at once.
#[test]
fn interrupted_backup_resumes() {
    let whole = write(None);
    let cut = &whole[..whole.len() / 2];
    let mut reader = ArchiveReader::open(cut).unwrap();
    while reader.record().is_ok() {}
    let (entries, end) = (reader.entries().to_vec(), reader.whole_bytes());
    assert_eq!(entries.len(), 1);
    let mut writer = ArchiveWriter::resume(cut[..end as usize].to_vec(), end, entries, None);
    for (name, bytes) in &FILES[1..] {
        writer.add(name, *bytes as u64, &*content(name, *bytes)).unwrap();
    }
    assert!(writer.finish("d1".to_owned()).unwrap() == whole);
}
