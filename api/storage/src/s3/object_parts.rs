//! The parts of a completed multipart upload, which clients read with `partNumber` and list with
//! `GetObjectAttributes`. Parts are numbered from 1 in object order, even if the upload had gaps.

use std::iter::repeat_n;
use std::ops::Range;

use s3s::dto::{self, GetObjectAttributesParts, ObjectPart};
use s3s::{S3Result, s3_error};
use serde::{Deserialize, Serialize};

use super::digests::Checksum;
use super::error::unsatisfiable;
use super::multipart::{PAGE_ITEMS_MAX, check_part_number};
use super::objects::S3Properties;
use super::parts::PartDocument;

/// The part list, as it is stored in the object's document.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PartList {
    /// Runs of equally sized parts: the size in bytes and the number of parts.
    sizes: Vec<(u64, usize)>,
    /// One checksum per part, with the algorithm of the object's checksum. May be empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    checksums: Vec<String>,
}

impl PartList {
    /// Builds the list for an object with the given checksum. The list must not make the upload
    /// fail, so to stay within `bytes_max` it omits the checksums, or else is not stored at all.
    pub(super) fn build(
        parts: &[&PartDocument],
        checksum: Option<&Checksum>,
        bytes_max: usize,
    ) -> Option<Self> {
        let runs = parts.chunk_by(|left, right| left.size == right.size);
        let sizes = runs.map(|run| (run[0].size, run.len())).collect();
        let checksums: Option<Vec<String>> = parts
            .iter()
            .map(|part| Some(part.checksum_by(checksum?.algorithm)?.value.clone()))
            .collect();
        let mut list = Self { sizes, checksums: checksums.unwrap_or_default() };
        if !list.fits(bytes_max) {
            list.checksums.clear();
        }
        list.fits(bytes_max).then_some(list)
    }

    fn fits(&self, bytes_max: usize) -> bool {
        serde_json::to_vec(self).is_ok_and(|json| json.len() <= bytes_max)
    }

    fn count_parts(&self) -> i32 {
        let count: usize = self.sizes.iter().map(|(_, count)| count).sum();
        i32::try_from(count).unwrap_or(i32::MAX)
    }

    fn iter_sizes(&self) -> impl Iterator<Item = u64> {
        self.sizes.iter().flat_map(|(size, count)| repeat_n(*size, *count))
    }

    /// The checksum of the part at `index`. Its algorithm and type are those of the object's.
    fn get_checksum(&self, index: usize, of_object: Option<&Checksum>) -> Option<dto::Checksum> {
        let (of_object, value) = (of_object?, self.checksums.get(index)?.clone());
        let of_part = Checksum { algorithm: of_object.algorithm, value }.to_dto();
        Some(dto::Checksum { checksum_type: of_object.to_dto().checksum_type, ..of_part })
    }

    /// Returns one page of the parts whose numbers are above `marker`.
    pub(super) fn list_page(
        &self,
        of_object: Option<&Checksum>,
        marker: Option<i32>,
        limit: Option<i32>,
    ) -> GetObjectAttributesParts {
        let marker = marker.unwrap_or(0).max(0);
        let limit = limit.unwrap_or(PAGE_ITEMS_MAX).clamp(1, PAGE_ITEMS_MAX);
        let last = marker.saturating_add(limit);
        let numbered = (1..=last).zip(self.iter_sizes().enumerate());
        let parts =
            numbered.filter(|(number, _)| *number > marker).map(|(number, (index, size))| {
                let checksum = self.get_checksum(index, of_object).unwrap_or_default();
                ObjectPart {
                    part_number: Some(number),
                    size: i64::try_from(size).ok(),
                    checksum_crc32: checksum.checksum_crc32,
                    checksum_crc32c: checksum.checksum_crc32c,
                    checksum_crc64nvme: checksum.checksum_crc64nvme,
                    checksum_sha1: checksum.checksum_sha1,
                    checksum_sha256: checksum.checksum_sha256,
                    ..Default::default()
                }
            });
        let is_truncated = last < self.count_parts();
        GetObjectAttributesParts {
            is_truncated: Some(is_truncated),
            max_parts: Some(limit),
            next_part_number_marker: is_truncated.then_some(last),
            part_number_marker: Some(marker),
            parts: Some(parts.collect()),
            total_parts_count: Some(self.count_parts()),
        }
    }
}

/// The bytes that a `GetObject` or `HeadObject` request selects.
pub(super) struct SelectedBytes {
    /// Their offsets in the object.
    pub(super) range: Range<u64>,
    /// Whether the request named a range or a part.
    is_partial: bool,
    /// The checksum of these bytes, if one is stored.
    pub(super) checksum: Option<dto::Checksum>,
    /// The number of parts, if the request named a part of a multipart object.
    pub(super) parts_count: Option<i32>,
}

impl SelectedBytes {
    /// Applies `Range` or `partNumber` to an object of `size` bytes.
    pub(super) fn select(
        properties: &S3Properties,
        size: u64,
        range: Option<dto::Range>,
        part_number: Option<i32>,
    ) -> S3Result<Self> {
        let of_object = properties.checksum.as_ref();
        let checksum = of_object.map(Checksum::to_dto);
        let whole = Self { range: 0..size, is_partial: false, checksum, parts_count: None };
        let number = match (range, part_number) {
            (None, None) => return Ok(whole),
            (None, Some(number)) => number,
            (Some(range), None) => {
                let range = range.check(size).map_err(|_| unsatisfiable(size))?;
                return Ok(Self { range, is_partial: true, checksum: None, parts_count: None });
            }
            (Some(_), Some(_)) => {
                return Err(s3_error!(InvalidRequest, "specify either Range or partNumber"));
            }
        };
        check_part_number(number)?;
        let count = properties.parts.as_ref().map_or(1, PartList::count_parts);
        if number > count {
            return Err(s3_error!(
                InvalidRange,
                "invalid partNumber {number}: the object's last part is {count}"
            ));
        }
        let Some(parts) = &properties.parts else { return Ok(Self { is_partial: true, ..whole }) };
        let index = usize::try_from(number - 1).unwrap_or_default();
        let start: u64 = parts.iter_sizes().take(index).sum();
        Ok(Self {
            range: start..start + parts.iter_sizes().nth(index).unwrap_or_default(),
            is_partial: true,
            checksum: parts.get_checksum(index, of_object),
            parts_count: Some(count),
        })
    }

    /// The `Content-Range` header, which cannot describe an empty part.
    pub(super) fn format_content_range(&self, size: u64) -> Option<String> {
        (self.is_partial && !self.range.is_empty())
            .then(|| format!("bytes {}-{}/{size}", self.range.start, self.range.end - 1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::s3::digests::ChecksumKind;
    use aerodb_api_blobs::ChunkList;

    fn build_properties(bytes_max: usize) -> S3Properties {
        let checksum = |value: String| Some(Checksum { algorithm: ChecksumKind::Crc32, value });
        let parts = [(1, 5), (2, 5), (7, 3), (9, 0)].map(|(number, size)| PartDocument {
            updated_at: String::new(),
            upload: "u".into(),
            number,
            chunks: ChunkList::default(),
            size,
            md5: String::new(),
            checksum: checksum(format!("c{number}")),
            checksums: Vec::new(),
            expires_at: String::new(),
        });
        let checksum = checksum("all-4".to_owned());
        let parts = PartList::build(&parts.each_ref(), checksum.as_ref(), bytes_max);
        S3Properties { checksum, parts, ..S3Properties::default() }
    }

    #[test]
    fn part_number_selects_the_bytes_and_checksum_of_a_part() {
        for (bytes_max, number, expected) in [
            (1_000, 1, Ok((Some("bytes 0-4/13"), Some("c1"), Some(4)))),
            (1_000, 3, Ok((Some("bytes 10-12/13"), Some("c7"), Some(4)))),
            (1_000, 4, Ok((None, Some("c9"), Some(4)))),
            (1_000, 5, Err("InvalidRange")),
            (1_000, 0, Err("InvalidArgument")),
            // Only the sizes fit.
            (40, 2, Ok((Some("bytes 5-9/13"), None, Some(4)))),
            // Without a list, the object is a single part.
            (10, 1, Ok((Some("bytes 0-12/13"), Some("all-4"), None))),
            (10, 2, Err("InvalidRange")),
        ] {
            match SelectedBytes::select(&build_properties(bytes_max), 13, None, Some(number)) {
                Ok(selected) => {
                    let range = selected.format_content_range(13);
                    let checksum = selected.checksum.unwrap_or_default().checksum_crc32;
                    let found = (range.as_deref(), checksum.as_deref(), selected.parts_count);
                    assert_eq!(Ok(found), expected, "{bytes_max} {number}");
                }
                Err(error) => assert_eq!(Err(error.code().as_str()), expected),
            }
        }
    }

    #[test]
    fn parts_are_listed_in_pages() {
        let list = build_properties(1_000).parts.unwrap();
        let list_numbers = |marker: Option<i32>| {
            let page = list.list_page(None, marker, Some(2));
            let numbers = page.parts.unwrap().into_iter().filter_map(|part| part.part_number);
            (numbers.collect::<Vec<_>>(), page.next_part_number_marker)
        };
        assert_eq!(list_numbers(None), (vec![1, 2], Some(2)));
        assert_eq!(list_numbers(Some(2)), (vec![3, 4], None));
        assert_eq!(list_numbers(Some(i32::MAX)), (vec![], None));
    }
}
