//! Limits the size of documents, and of the large values of SQL rows.

use aerodb_proto::{FEATURE_LEVEL_12, Refusal};

use super::writer::OverlayWriter;
use crate::base::limits::LARGE_VALUES_BYTES_MAX;
use crate::catalog::credential::Principal;
use crate::catalog::sql::MappedTable;
use crate::catalog::sql::row_formats::RowFormat;
use crate::decide::base::refusal;
use crate::storage::state::record::DocumentRecord;

/// The factor by which the JSON of a string can exceed its length, if it has only control
/// characters.
const JSON_EXPANSION_MAX: usize = 6;

pub(in crate::decide) fn refuse_large_values(bytes: usize) -> Refusal {
    let detail = format!(
        "the values of the row have {bytes} bytes, which exceeds the limit of \
         {LARGE_VALUES_BYTES_MAX} (large_values_bytes_max): split the row, or store a file"
    );
    refusal("document_too_large", detail)
}

impl OverlayWriter<'_> {
    /// Whether the large values that the caller writes count toward `document_bytes_max`. That
    /// bounds the cost of a request that anyone can send.
    fn has_user_limits(&self) -> bool {
        self.principal.is_some_and(|principal| {
            matches!(principal, Principal::Anonymous | Principal::User(_))
                && !principal.is_developer()
        })
    }

    /// The size of the JSON beyond which a new version of `existing` need not be encoded, because
    /// [`Self::check_size`] would refuse it.
    #[inline]
    pub(in crate::decide) fn choose_encoded_bytes_max(
        &self,
        table: &MappedTable,
        format: RowFormat,
        existing: Option<&DocumentRecord>,
    ) -> usize {
        let bytes_max = self.limits.document_bytes_max;
        if format == RowFormat::Json
            || self.overlay.feature_level() < FEATURE_LEVEL_12
            || !table.has_typed_rows()
        {
            bytes_max
        } else if self.has_user_limits() {
            let large = existing.filter(|it| it.body.has_large_values());
            bytes_max + large.map_or(0, |it| it.body.len())
        } else {
            bytes_max + JSON_EXPANSION_MAX * LARGE_VALUES_BYTES_MAX
        }
    }

    /// Refuses the version `now` if it is too large.
    pub(super) fn check_size(
        &self,
        now: &DocumentRecord,
        replaced: Option<&DocumentRecord>,
    ) -> Result<(), Refusal> {
        let large_bytes = now.body.packed_row().map_or(0, |row| row.count_large_bytes());
        if large_bytes > LARGE_VALUES_BYTES_MAX {
            return Err(refuse_large_values(large_bytes));
        }
        let mut bytes = now.body.measure_for_limit();
        if self.has_user_limits() {
            let new_values = now.list_new_values(replaced);
            bytes += new_values.map(|value| value.reference.length as usize).sum::<usize>();
        }
        let max = self.limits.document_bytes_max;
        if bytes <= max {
            return Ok(());
        }
        let detail = format!(
            "the document would be {bytes} bytes including system fields, which exceeds the limit \
             of {max} (document_bytes_max)"
        );
        Err(refusal("document_too_large", detail))
    }
}
