use aerodb_backup_format::{Identities, new_identity};
use aerodb_proto::{BackupHeader, BackupManifest, LogSegment, StateRange};
use serde_json::json;

use super::*;

/// Pairs of two families; `changed` has another value in the first.
fn pairs(changed: Option<usize>) -> Vec<(u8, Vec<u8>, Vec<u8>)> {
    let pair = |n: usize| {
        let value = if changed == Some(n) { b'x' } else { (n % 251) as u8 };
        ((n / 60_000) as u8, format!("{n:08}").into_bytes(), vec![value; 400])
    };
    (0..70_000).map(pair).collect()
}

fn cut(pairs: &[(u8, Vec<u8>, Vec<u8>)]) -> Vec<(u8, Vec<u8>)> {
    let (mut cutter, mut ranges) = (RangeCutter::default(), Vec::new());
    let mut take = |range: CutRange<'_>| {
        ranges.push((range.family, range.content.to_vec()));
        Ok(())
    };
    for (family, key, value) in pairs {
        cutter.push((*family, key, value), &mut take).unwrap();
    }
    cutter.finish(&mut take).unwrap();
    ranges
}

#[test]
fn change_of_a_pair_changes_only_its_range() {
    let (all, ranges) = (pairs(None), cut(&pairs(None)));
    assert!(ranges.len() > 2, "{}", ranges.len());
    let mut read = Vec::new();
    for (family, content) in &ranges {
        let mut pairs = RangePairs::new(content.clone());
        while let Some((key, value)) = pairs.pair().unwrap() {
            read.push((*family, key.to_vec(), value.to_vec()));
        }
    }
    assert!(read == all, "the pairs come back in their order");
    let after = cut(&pairs(Some(30_000)));
    let differ = ranges.iter().zip(&after).filter(|(one, other)| one != other);
    assert_eq!((after.len(), differ.count()), (ranges.len(), 1));
    assert!(RangePairs::new(vec![1, 0, 0, 0, 9]).pair().is_err());
}

#[test]
fn names_of_files_are_cut_into_lists() {
    let file = |n: u64| ListedFile { name: format!("{:02x}/{n}", n % 256), bytes: n };
    let (files, mut lists, mut found) = ((0..60_000).map(file), NameLists::default(), Vec::new());
    let files: Vec<_> = files.collect();
    found.extend(files.iter().filter_map(|file| lists.push(file)));
    found.extend(lists.finish());
    assert!(found.len() > 1);
    let read = found.iter().flat_map(|list| read_names("l", list.content.as_bytes()).unwrap());
    assert_eq!(read.collect::<Vec<_>>(), files);
    assert!(read_names("l", b"x").is_err() && NameLists::default().finish().is_none());
}

#[test]
fn log_chain_bridges_overlaps_and_ends_at_a_gap() {
    let check = |segments: &[(u64, u64)], behind: u64, chain: &[(u64, u64)], reaches: u64| {
        let segment = |&(first, last)| LogSegment { first, last, stored_bytes: 1 };
        let found = LogChain::of(&segments.iter().map(segment).collect::<Vec<_>>(), behind);
        let ends: Vec<_> = found.segments.iter().map(|one| (one.first, one.last)).collect();
        assert_eq!((&ends[..], found.reaches), (chain, reaches), "{segments:?} behind {behind}");
    };
    check(&[], 7, &[], 7);
    check(&[(1, 5), (6, 9), (10, 12)], 5, &[(6, 9), (10, 12)], 12);
    check(&[(1, 5), (6, 9), (11, 12)], 0, &[(1, 5), (6, 9)], 9);
    // Two nodes wrote at once.
    check(&[(1, 5), (3, 8), (4, 7), (6, 12), (9, 10)], 2, &[(3, 8), (6, 12)], 12);
    check(&[(9, 12)], 5, &[], 5);
}

#[test]
fn last_stretch_begins_behind_the_last_gap() {
    let check = |segments: &[(u64, u64)], begins: Option<u64>| {
        let segment = |&(first, last)| LogSegment { first, last, stored_bytes: 1 };
        let found = last_stretch(&segments.iter().map(segment).collect::<Vec<_>>());
        assert_eq!(found, begins, "{segments:?}");
    };
    check(&[], None);
    check(&[(4, 9), (5, 6), (10, 12)], Some(4));
    check(&[(1, 2), (4, 9), (11, 12), (13, 15)], Some(11));
}

#[test]
fn log_segment_reads_back() {
    let mut writer = SegmentWriter::default();
    let entry = |index| aerodb_proto::LogEntry {
        log_id: Some(aerodb_proto::LogId { term: 1, index }),
        payload: Some(aerodb_proto::log_entry::Payload::Blank(true)),
    };
    for index in 5..8 {
        writer.push(index, &prost::Message::encode_to_vec(&entry(index)));
    }
    let (first, last, content) = writer.finish().unwrap();
    assert_eq!((first, last), (5, 7));
    assert!(read_entries("s", content[..content.len() - 1].to_vec()).is_err());
    assert_eq!(read_entries("s", content).unwrap(), (5..8).map(entry).collect::<Vec<_>>());
    assert!(SegmentWriter::default().finish().is_none());
}

/// A bit that changed anywhere, a missing end and another object in its place are found without a
/// key; another key opens nothing.
#[test]
fn damaged_objects_are_found() {
    let [one, other] = [(); 2].map(|()| new_identity());
    let keys = |identity: &(String, String)| Identities::read(identity.0.as_bytes()).unwrap();
    for recipients in [vec![], vec![one.1.clone()]] {
        let sealer = ObjectSealer::new("c", &recipients, [7; 32]).unwrap();
        let object = sealer.seal("a", b"content").unwrap();
        check_object("a", &object).unwrap();
        assert_eq!(open_object("a", &object, Some(&keys(&one))).unwrap(), b"content");
        assert_eq!(open_object("a", &object, Some(&keys(&other))).is_err(), sealer.encrypts());
        assert!(
            check_object("b", &object).unwrap_err().to_string().contains("object name mismatch")
        );
        for at in 0..object.len() {
            let mut changed = object.clone();
            changed[at] ^= 1;
            assert!(check_object("a", &changed).unwrap_err().is_damage(), "byte {at}");
            assert!(check_object("a", &object[..at]).is_err(), "the first {at} bytes");
        }
    }
}

#[tokio::test]
async fn backup_names_each_object_that_is_at_fault() {
    let dir = tempfile::tempdir().unwrap();
    let target = BackupTarget::open(&TargetSettings::Folder(dir.path().into())).unwrap();
    let place = target.place("c1");
    place.mark("word").await.unwrap();
    assert_eq!(place.marked("later".to_owned()).await.unwrap(), "word");
    place.check_mark("word").await.unwrap();
    assert!(place.check_mark("other").await.is_err());
    assert_eq!(target.clusters().await.unwrap(), ["c1"]);

    let sealer = ObjectSealer::new("c1", &[], [0; 32]).unwrap();
    let mut names = Vec::new();
    let mut manifest = BackupManifest {
        header: Some(BackupHeader { revision: 9, time_ms: 5, ..BackupHeader::default() }),
        index: 7,
        folder: sealer.folder().to_owned(),
        ..BackupManifest::default()
    };
    for content in ["one", "two"] {
        let hash = sealer.hash(content.as_bytes());
        let name = ObjectKind::Ranges.hashed(sealer.folder(), &hash);
        place.put(&name, sealer.seal(&name, content.as_bytes()).unwrap()).await.unwrap();
        manifest.ranges.push(StateRange { hash: hash.into(), ..StateRange::default() });
        names.push(name);
    }
    write_manifest(&place, &sealer, &manifest).await.unwrap();
    let name = BackupName { index: 7, revision: 9, time_ms: 5 };
    assert_eq!(backups(&place).await.unwrap(), [name]);
    assert_eq!(read_manifest(&place, &name).await.unwrap(), manifest);
    assert!(faults(&place, &manifest).await.unwrap().is_empty());

    place.put(&names[0], b"damaged".to_vec()).await.unwrap();
    place.delete(vec![names[1].clone(), "gone".to_owned()]).await.unwrap();
    let found = faults(&place, &manifest).await.unwrap();
    let found: Vec<_> = found.iter().map(ToString::to_string).collect();
    assert!(found.len() == 2 && found[0].contains(&names[0]), "{found:?}");
    assert_eq!(found[1], format!("{} is missing from the backup destination", names[1]));
}

#[test]
fn target_is_read_from_text_and_environment() {
    let keys = |name: &str| match name {
        "AWS_ACCESS_KEY_ID" | "AWS_SECRET_ACCESS_KEY" => Some("k".to_owned()),
        _ => None,
    };
    let parse = |text: &str| TargetSettings::parse(text, &keys).map_err(|error| error.to_string());
    for text in ["s3://bucket/prod/a", "s3://bucket", "/backups"] {
        let settings = parse(text).unwrap();
        assert_eq!(settings.text(), text);
        let stored = serde_json::to_value(&settings).unwrap();
        assert!(serde_json::from_value::<TargetSettings>(stored).unwrap() == settings);
        assert!(settings.same_place(&settings) && !settings.same_place(&parse("/other").unwrap()));
        assert!(!settings.without_secrets().to_string().contains("secret"));
    }
    let elsewhere = |name: &str| match name {
        "AWS_ENDPOINT_URL" => Some("https://s3.example".to_owned()),
        name => keys(name),
    };
    let elsewhere = TargetSettings::parse("s3://bucket", &elsewhere).unwrap();
    assert!(!elsewhere.same_place(&parse("s3://bucket").unwrap()));
    for (text, says) in
        [("az://c", "set AZURE_STORAGE_ACCOUNT"), ("ftp://x", "expected a directory")]
    {
        assert!(parse(text).err().unwrap().contains(says), "{text}");
    }
    let unknown = json!({ "type": "folder", "path": "/b", "x": 1 });
    assert!(serde_json::from_value::<TargetSettings>(unknown).is_err());
}
