//! Checksums of objects that came in parts, made of those of the parts: over all bytes
//! (`FULL_OBJECT`), or over the parts' checksums (`COMPOSITE`).

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use crc_fast::{CrcAlgorithm, checksum_combine};
use s3s::dto::ChecksumType;
use s3s::{S3Result, s3_error};

use super::digests::{Checksum, ChecksumKind};
use super::parts::PartDocument;

/// The checksum over the bytes of all parts. `None` for hashes, which cannot be combined, and where
/// a part has no such checksum.
fn of_bytes(kind: ChecksumKind, parts: &[&PartDocument]) -> Option<Checksum> {
    let (algorithm, bytes) = match kind {
        ChecksumKind::Crc32 => (CrcAlgorithm::Crc32IsoHdlc, 4),
        ChecksumKind::Crc32c => (CrcAlgorithm::Crc32Iscsi, 4),
        ChecksumKind::Crc64nvme => (CrcAlgorithm::Crc64Nvme, 8),
        ChecksumKind::Sha1 | ChecksumKind::Sha256 => return None,
    };
    let number = |part: &PartDocument| {
        let digest = STANDARD.decode(&part.checksum_by(kind)?.value).ok()?;
        (digest.len() == bytes)
            .then(|| digest.iter().fold(0, |number, byte| number << 8 | u64::from(*byte)))
    };
    let (first, rest) = parts.split_first()?;
    let whole = rest.iter().try_fold(number(first)?, |whole, part| {
        Some(checksum_combine(algorithm, whole, number(part)?, part.size))
    })?;
    Some(Checksum { algorithm: kind, value: STANDARD.encode(&whole.to_be_bytes()[8 - bytes..]) })
}

/// The checksum over the parts' checksums, and how many there are. CRC-64 has none.
fn of_parts(kind: ChecksumKind, parts: &[&PartDocument]) -> Option<Checksum> {
    let checksums: Option<Vec<_>> = parts.iter().map(|part| part.checksum_by(kind)).collect();
    kind.composite(&checksums?)
}

/// The checksum that the object is kept with.
pub(super) fn kept(
    kind: ChecksumKind,
    declared: Option<&str>,
    parts: &[&PartDocument],
) -> Option<Checksum> {
    match kind == ChecksumKind::Crc64nvme || declared == Some(ChecksumType::FULL_OBJECT) {
        true => of_bytes(kind, parts),
        false => of_parts(kind, parts),
    }
}

/// Compares a checksum that a client has sent for the whole object. `declared` is its type, if the
/// client has named one.
pub(super) fn check(
    sent: &Checksum,
    declared: Option<&str>,
    parts: &[&PartDocument],
) -> S3Result<()> {
    let kind = sent.algorithm;
    let of_bytes = of_bytes(kind, parts).filter(|_| declared != Some(ChecksumType::COMPOSITE));
    let of_parts = of_parts(kind, parts).filter(|_| declared != Some(ChecksumType::FULL_OBJECT));
    if of_bytes.is_none() && of_parts.is_none() {
        return Err(s3_error!(
            InvalidRequest,
            "the parts have no {} to compare: specify the algorithm in CreateMultipartUpload",
            kind.header()
        ));
    }
    let is_same = |found: &Checksum| {
        // Some clients leave out how many parts there are.
        let digest = found.value.split('-').next();
        found.value == sent.value || digest == Some(&sent.value)
    };
    match of_bytes.iter().chain(&of_parts).any(is_same) {
        true => Ok(()),
        false => {
            Err(s3_error!(BadDigest, "the object does not match the checksum in {}", kind.header()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aerodb_api_blobs::ChunkList;

    const PART_BYTES: u64 = 5 << 20;

    fn parts(kind: ChecksumKind, values: [&str; 3]) -> [PartDocument; 3] {
        let mut number = 0;
        values.map(|value| {
            number += 1;
            PartDocument {
                updated_at: String::new(),
                upload: "u".into(),
                number,
                chunks: ChunkList::default(),
                size: PART_BYTES,
                md5: String::new(),
                checksum: None,
                checksums: vec![Checksum { algorithm: kind, value: value.into() }],
                expires_at: String::new(),
            }
        })
    }

    /// Three parts of 5 MiB, all `A`, all `B` and all `C`.
    #[test]
    fn s3_checksums_of_whole_objects_are_made_of_those_of_the_parts() {
        let crc32 = ["JRTCyQ==", "QoZTGg==", "YAgjqw=="];
        let crc64 = ["L/E4WYn8v98=", "xW1l19VobYM=", "cK5MnNaWrW4="];
        for (kind, values, whole) in [
            (ChecksumKind::Crc32, crc32, "WgDhBQ=="),
            (ChecksumKind::Crc64nvme, crc64, "i+6LR0y3eFo="),
        ] {
            let parts = parts(kind, values);
            let parts: Vec<_> = parts.iter().collect();
            let full = Some(ChecksumType::FULL_OBJECT);
            let found = kept(kind, full, &parts).unwrap();
            assert_eq!(found.value, whole);
            let check = |value: &str, declared| {
                let sent = Checksum { algorithm: kind, value: value.to_owned() };
                check(&sent, declared, &parts).map_err(|error| error.code().as_str().to_owned())
            };
            assert_eq!((check(whole, full), check(whole, None)), (Ok(()), Ok(())));
            assert_eq!(check(values[0], full), Err("BadDigest".into()));
            assert_eq!(check(values[0], None), Err("BadDigest".into()));
        }
        let parts = parts(ChecksumKind::Crc32, crc32);
        let parts: Vec<_> = parts.iter().collect();
        let composite = kept(ChecksumKind::Crc32, None, &parts).unwrap();
        assert!(composite.value.ends_with("-3"), "{composite:?}");
        let declared = |declared| check(&composite, declared, &parts).is_ok();
        assert!(declared(None) && declared(Some(ChecksumType::COMPOSITE)));
        assert!(!declared(Some(ChecksumType::FULL_OBJECT)));
        let unknown = Checksum { algorithm: ChecksumKind::Sha256, value: "AAAA".into() };
        let refused = check(&unknown, None, &parts).unwrap_err();
        assert_eq!(refused.code().as_str(), "InvalidRequest");
    }
}
