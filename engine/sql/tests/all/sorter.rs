//! The external sorter, and the blocks in which it stores records.

use std::sync::Arc;

use aerodb_sql::base::sqlstate;
use aerodb_sql::testing::{FullDisk, MemoryDisk};
use aerodb_sql::{ExternalSorter, PrefixDecoder, PrefixEncoder, SortSpace};

#[test]
fn the_result_does_not_depend_on_the_memory() {
    // Duplicates, empty records, long common prefixes, and a record that exceeds a block.
    let mut records = vec![vec![1_u8; 40_000]];
    for number in 0..3_000_usize {
        let mut record = vec![0; number % 20];
        record.extend((number * 7_919 % 1_009).to_string().repeat(number % 67).bytes());
        records.push(record);
    }
    let mut expected = records.clone();
    expected.sort();
    for memory_bytes in [1_000, 250_000, usize::MAX] {
        let space = SortSpace { disk: Arc::new(MemoryDisk), memory_bytes };
        let mut sorter = ExternalSorter::new(Some(space));
        for record in &records {
            sorter.push(record).unwrap();
        }
        let mut sorted = sorter.finish(&|| false).unwrap();
        for record in &expected {
            assert_eq!(sorted.peek(), Some(record.as_slice()), "{memory_bytes}");
            sorted.advance().unwrap();
        }
        assert!(sorted.peek().is_none());
    }
}

#[test]
fn a_full_disk_fails_the_sort() {
    let space = SortSpace { disk: Arc::new(FullDisk), memory_bytes: 1 };
    let mut sorter = ExternalSorter::new(Some(space));
    sorter.push(b"a").unwrap();
    assert_eq!(sorter.push(b"b").unwrap_err().code, sqlstate::DISK_FULL);
}

#[test]
fn a_merge_can_be_cancelled() {
    let space = SortSpace { disk: Arc::new(MemoryDisk), memory_bytes: 1 };
    let mut sorter = ExternalSorter::new(Some(space));
    for record in [b"c", b"b", b"a"] {
        sorter.push(record).unwrap();
    }
    assert!(sorter.finish(&|| true).is_err_and(|error| error.code == sqlstate::QUERY_CANCELED));
}

#[test]
fn blocks_share_prefixes_of_every_length() {
    for length in 0..20_u8 {
        let mut record = [1_u8; 20];
        let mut encoder = PrefixEncoder::default();
        encoder.push(&record);
        let second = encoder.block().len();
        record[usize::from(length)] = 0x81;
        encoder.push(&record);
        assert_eq!(encoder.block()[second], length);
        assert_eq!(encoder.record_count(), 2);
    }
}

#[test]
fn blocks_keep_their_format_and_report_corruption() {
    let mut encoder = PrefixEncoder::default();
    encoder.push(b"xyz");
    encoder.push(b"xyw");
    assert_eq!(encoder.finish(), b"\x00\x03xyz\x02\x01w");
    for block in [[1_u8, 0], [0, 1], [0, 0x80]] {
        assert!(PrefixDecoder::new(block).read_next().is_err());
    }
}
