//! Evaluates a filter on successive stored documents, parsing only the fields that it names.

use crate::base::work::{WorkExceeded, WorkMeter};
use crate::document::body;
use crate::document::filter::Filter;
use crate::document::json::MemberNames;
use crate::storage::error::Error;
use crate::storage::state::body::BodyView;

/// Bytes of a stored document that are searched for members in one work unit.
const SKIMMED_BYTES_PER_UNIT: usize = 2;

/// A filter with reusable buffers.
pub struct FilterMatcher<'f> {
    filter: &'f Filter,
    reader: body::BodyReader,
}

impl<'f> FilterMatcher<'f> {
    /// Creates a matcher for `filter`.
    pub fn new(filter: &'f Filter) -> Self {
        let mut members = MemberNames::default();
        filter.each_path(&mut |path| members.add(path));
        Self { filter, reader: body::BodyReader::new(members) }
    }

    /// Whether the filter matches the stored document `body`.
    ///
    /// # Errors
    /// When the document is damaged.
    pub fn matches(&mut self, body: &[u8]) -> Result<bool, Error> {
        self.matches_body(BodyView::Json(body))
    }

    /// As [`FilterMatcher::matches`], for a body of either format.
    ///
    /// # Errors
    /// When the document is damaged.
    #[inline]
    pub fn matches_body(&mut self, body: BodyView<'_>) -> Result<bool, Error> {
        let document =
            self.reader.read_view(body).map_err(|e| Error::malformed("a document", e))?;
        Ok(self.filter.matches(document))
    }

    /// As [`FilterMatcher::matches`], within a budget or a deadline.
    ///
    /// # Errors
    /// When the document is damaged, or `meter` stops the evaluation.
    pub fn matches_within<E: From<Error> + From<WorkExceeded>>(
        &mut self,
        body: &[u8],
        meter: &WorkMeter<'_>,
    ) -> Result<bool, E> {
        self.matches_view(BodyView::Json(body), meter)
    }

    /// As [`FilterMatcher::matches_within`], for a body of either format.
    #[inline]
    pub(crate) fn matches_view<E: From<Error> + From<WorkExceeded>>(
        &mut self,
        body: BodyView<'_>,
        meter: &WorkMeter<'_>,
    ) -> Result<bool, E> {
        let document =
            self.reader.read_view(body).map_err(|e| Error::malformed("a document", e))?;
        meter.spend(body.measure_read() / SKIMMED_BYTES_PER_UNIT)?;
        Ok(self.filter.matches_within(document, meter)?)
    }
}
