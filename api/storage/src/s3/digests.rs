//! Checksums of what is uploaded: the MD5 that S3's clients expect as `ETag`, and those that a
//! client sends along.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::HeaderMap;
use parking_lot::Mutex;
use s3s::checksum::ChecksumHasher;
use s3s::crypto::{Checksum as _, Crc32, Crc32c, Crc64Nvme, Md5, Sha1, Sha256};
use s3s::dto;
use s3s::{S3Result, TrailingHeaders, s3_error};
use serde::{Deserialize, Serialize};

/// The header that names checksums which follow the body.
const TRAILER: &str = "x-amz-trailer";
/// Names of checksums in headers, each behind this.
const PREFIX: &str = "x-amz-checksum-";

/// A checksum that a client has sent, as it is kept: base64.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checksum {
    pub(super) algorithm: ChecksumKind,
    pub(super) value: String,
}

/// How a checksum is computed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum ChecksumKind {
    #[default]
    Crc32,
    Crc32c,
    Crc64nvme,
    Sha1,
    Sha256,
}

impl ChecksumKind {
    const ALL: [Self; 5] = [Self::Crc32, Self::Crc32c, Self::Crc64nvme, Self::Sha1, Self::Sha256];
    /// Those that cost next to nothing, and of which the whole object's can be made.
    pub(super) const CRCS: [Self; 3] = [Self::Crc32, Self::Crc32c, Self::Crc64nvme];

    /// As headers name it, in lower case.
    fn name(self) -> &'static str {
        match self {
            Self::Crc32 => "crc32",
            Self::Crc32c => "crc32c",
            Self::Crc64nvme => "crc64nvme",
            Self::Sha1 => "sha1",
            Self::Sha256 => "sha256",
        }
    }

    /// The header that brings it.
    pub(super) fn header(self) -> String {
        format!("{PREFIX}{}", self.name())
    }

    /// That of this name, in any case.
    pub(super) fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name().eq_ignore_ascii_case(name))
    }

    fn hasher(kinds: impl IntoIterator<Item = Self>) -> ChecksumHasher {
        let mut hasher = ChecksumHasher::default();
        for kind in kinds {
            match kind {
                Self::Crc32 => hasher.crc32 = Some(Crc32::new()),
                Self::Crc32c => hasher.crc32c = Some(Crc32c::new()),
                Self::Crc64nvme => hasher.crc64nvme = Some(Crc64Nvme::new()),
                Self::Sha1 => hasher.sha1 = Some(Sha1::new()),
                Self::Sha256 => hasher.sha256 = Some(Sha256::new()),
            }
        }
        hasher
    }

    fn of(self, found: &dto::Checksum) -> Option<Checksum> {
        let value = match self {
            Self::Crc32 => &found.checksum_crc32,
            Self::Crc32c => &found.checksum_crc32c,
            Self::Crc64nvme => &found.checksum_crc64nvme,
            Self::Sha1 => &found.checksum_sha1,
            Self::Sha256 => &found.checksum_sha256,
        };
        value.clone().map(|value| Checksum { algorithm: self, value })
    }

    /// The checksum of an object in parts: that of the parts' checksums. CRC-64 is always over the
    /// whole object, which this does not give.
    pub(super) fn composite(self, parts: &[&Checksum]) -> Option<Checksum> {
        if self == Self::Crc64nvme || parts.iter().any(|part| part.algorithm != self) {
            return None;
        }
        let mut hasher = Self::hasher([self]);
        for part in parts {
            hasher.update(&STANDARD.decode(&part.value).ok()?);
        }
        let value = format!("{}-{}", self.of(&hasher.finalize())?.value, parts.len());
        Some(Checksum { algorithm: self, value })
    }
}

impl Checksum {
    /// All that `found` has.
    pub(super) fn all_of(found: &dto::Checksum) -> Vec<Self> {
        ChecksumKind::ALL.into_iter().filter_map(|kind| kind.of(found)).collect()
    }

    /// As answers have it.
    pub(super) fn to_dto(&self) -> dto::Checksum {
        let mut shown = dto::Checksum::default();
        let place = match self.algorithm {
            ChecksumKind::Crc32 => &mut shown.checksum_crc32,
            ChecksumKind::Crc32c => &mut shown.checksum_crc32c,
            ChecksumKind::Crc64nvme => &mut shown.checksum_crc64nvme,
            ChecksumKind::Sha1 => &mut shown.checksum_sha1,
            ChecksumKind::Sha256 => &mut shown.checksum_sha256,
        };
        *place = Some(self.value.clone());
        let kind = if self.value.contains('-') {
            dto::ChecksumType::COMPOSITE
        } else {
            dto::ChecksumType::FULL_OBJECT
        };
        shown.checksum_type = Some(dto::ChecksumType::from_static(kind));
        shown
    }
}

/// Checksums that a client announces for its body.
#[derive(Clone, Debug, Default)]
pub(super) struct AnnouncedChecksums {
    algorithm: Option<ChecksumKind>,
    /// Missing where it follows the body.
    value: Option<String>,
    /// The MD5, base64.
    md5: Option<String>,
    trailer: Option<TrailingHeaders>,
}

impl AnnouncedChecksums {
    pub(super) fn of(headers: &HeaderMap, trailer: Option<TrailingHeaders>) -> Self {
        let text =
            |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).map(str::to_owned);
        let sent = ChecksumKind::ALL
            .into_iter()
            .find_map(|one| Some((one, text(&format!("{PREFIX}{}", one.name()))?)));
        let (algorithm, value) = match sent {
            Some((algorithm, value)) => (Some(algorithm), Some(value)),
            None => {
                let named = text(TRAILER).unwrap_or_default().to_ascii_lowercase();
                (named.trim().strip_prefix(PREFIX).and_then(ChecksumKind::named), None)
            }
        };
        Self { algorithm, value, md5: text("content-md5"), trailer }
    }

    /// Begins to compute what it takes to check the body, and `others`.
    pub(super) fn digests(&self, others: impl IntoIterator<Item = ChecksumKind>) -> BodyDigests {
        let hasher = ChecksumKind::hasher(self.algorithm.into_iter().chain(others));
        BodyDigests(Arc::new(Mutex::new(RunningDigest { md5: Md5::new(), hasher })))
    }

    /// Compares what was sent with what was announced.
    pub(super) fn check(&self, digests: &BodyDigests) -> S3Result<BodyChecksums> {
        let RunningDigest { md5, hasher } = digests.take();
        let digest = md5.finalize();
        if let Some(announced) = &self.md5 {
            let announced =
                STANDARD.decode(announced).ok().filter(|bytes| bytes.len() == digest.len());
            let announced = announced.ok_or_else(|| {
                s3_error!(InvalidDigest, "Content-MD5 is not a base64-encoded MD5 digest")
            })?;
            if announced != digest {
                return Err(s3_error!(BadDigest, "the body does not match Content-MD5"));
            }
        }
        let found = hasher.finalize();
        let computed = Checksum::all_of(&found);
        let Some(checksum) = self.algorithm.and_then(|algorithm| algorithm.of(&found)) else {
            return Ok(BodyChecksums { md5: digest, announced: None, computed });
        };
        let name = checksum.algorithm.header();
        let trailing = |headers: &HeaderMap| headers.get(&name)?.to_str().ok().map(str::to_owned);
        let announced = self.value.clone().or_else(|| self.trailer.as_ref()?.read(trailing)?);
        match announced {
            Some(announced) if announced == checksum.value => {
                Ok(BodyChecksums { md5: digest, announced: Some(checksum), computed })
            }
            Some(_) => Err(s3_error!(BadDigest, "the body does not match the checksum in {name}")),
            None => Err(s3_error!(InvalidRequest, "the trailer {name} was declared but not sent")),
        }
    }
}

/// The checksums of a body that is as it was announced.
#[derive(Debug)]
pub(super) struct BodyChecksums {
    pub(super) md5: [u8; 16],
    /// The one that the client has sent.
    pub(super) announced: Option<Checksum>,
    /// All that were computed but the MD5.
    pub(super) computed: Vec<Checksum>,
}

struct RunningDigest {
    md5: Md5,
    hasher: ChecksumHasher,
}

/// Checksums of a body that is on its way.
#[derive(Clone)]
pub(super) struct BodyDigests(Arc<Mutex<RunningDigest>>);

impl BodyDigests {
    pub(super) fn update(&self, part: &[u8]) {
        let mut computing = self.0.lock();
        computing.md5.update(part);
        computing.hasher.update(part);
    }

    fn take(&self) -> RunningDigest {
        let empty = RunningDigest { md5: Md5::new(), hasher: ChecksumHasher::default() };
        std::mem::replace(&mut *self.0.lock(), empty)
    }
}

/// The `ETag` of an object in parts: the MD5 of the parts' MD5s, and how many there are.
pub(super) fn etag_of_parts<'a>(parts: impl Iterator<Item = &'a str>) -> String {
    let (mut md5, mut count) = (Md5::new(), 0);
    for part in parts {
        md5.update(&hex::decode(part).unwrap_or_default());
        count += 1;
    }
    format!("{}-{count}", hex::encode(md5.finalize()))
}

#[cfg(test)]
mod tests {
    use http::{HeaderName, HeaderValue};
    use s3s::S3ErrorCode;

    use super::*;

    fn check(
        headers: &[(&'static str, &str)],
        body: &[u8],
    ) -> Result<(String, Option<Checksum>), S3ErrorCode> {
        let line = |&(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_str(value).unwrap())
        };
        let announced = AnnouncedChecksums::of(&headers.iter().map(line).collect(), None);
        let digests = announced.digests([]);
        body.chunks(2).for_each(|part| digests.update(part));
        let checked = announced.check(&digests).map_err(|error| error.code().clone());
        checked.map(|found| (hex::encode(found.md5), found.announced))
    }

    #[test]
    fn s3_checksums_of_the_body_are_verified() {
        let md5 = "5d41402abc4b2a76b9719d911017c592";
        assert_eq!(check(&[], b"hello"), Ok((md5.into(), None)));
        assert_eq!(
            check(&[("content-md5", "XUFAKrxLKna5cZ2REBfFkg==")], b"hello"),
            Ok((md5.into(), None))
        );
        assert_eq!(
            check(&[("content-md5", "XUFAKrxLKna5cZ2REBfFkg==")], b"hellO"),
            Err(S3ErrorCode::BadDigest)
        );
        assert_eq!(check(&[("content-md5", "?")], b"hello"), Err(S3ErrorCode::InvalidDigest));
        let crc32 = Checksum { algorithm: ChecksumKind::Crc32, value: "NhCmhg==".into() };
        assert_eq!(
            check(&[("x-amz-checksum-crc32", "NhCmhg==")], b"hello"),
            Ok((md5.into(), Some(crc32)))
        );
        assert_eq!(
            check(&[("x-amz-checksum-crc32", "NhCmhg==")], b"hell"),
            Err(S3ErrorCode::BadDigest)
        );
        // Announced, and never sent.
        assert_eq!(
            check(&[("x-amz-trailer", "x-amz-checksum-crc32")], b"hello"),
            Err(S3ErrorCode::InvalidRequest)
        );
    }

    #[test]
    fn s3_multipart_digests_combine_those_of_the_parts() {
        // As `aws s3api complete-multipart-upload` answers for two parts.
        let parts = ["5d41402abc4b2a76b9719d911017c592", "7d793037a0760186574b0282f2f435e7"];
        let mut both = Md5::new();
        both.update(&Md5::checksum(b"hello")[..]);
        both.update(&Md5::checksum(b"world")[..]);
        assert_eq!(etag_of_parts(parts.into_iter()), format!("{}-2", hex::encode(both.finalize())));
        let part = Checksum { algorithm: ChecksumKind::Crc32, value: "NhCmhg==".into() };
        let both = ChecksumKind::Crc32.composite(&[&part, &part]).unwrap();
        assert!(
            both.value.ends_with("-2") && both.to_dto().checksum_crc32 == Some(both.value.clone())
        );
        assert_eq!(ChecksumKind::Sha1.composite(&[&part]), None);
    }
}
