//! The types in which reads return documents.

use bytes::Bytes;

use super::body::{BodyView, PackedView, RecordBody};
use super::packed_row::PackedRow;

/// The type in which a read returns a body. [`Bytes`] is always JSON. [`RecordBody`] keeps a packed
/// row, for a caller that writes its own output from the cells. Its large values are loaded,
/// because that caller must not block.
pub trait ReturnedBody: From<Bytes> + Clone + Send + Sync + 'static {
    /// Converts a stored body, without copying JSON.
    fn from_stored(body: RecordBody) -> Self;

    /// Copies `body` into a buffer of its own.
    fn copy_from(body: BodyView<'_>) -> Self;

    /// Borrows the body.
    fn as_view(&self) -> BodyView<'_>;

    /// The size of the JSON. This does not render a packed row.
    fn measure_json(&self) -> usize;
}

impl ReturnedBody for Bytes {
    #[inline]
    fn from_stored(body: RecordBody) -> Self {
        body.into_json()
    }

    #[inline]
    fn copy_from(body: BodyView<'_>) -> Self {
        match body {
            BodyView::Json(json) => Self::copy_from_slice(json),
            BodyView::Packed(packed) => packed.render().into(),
        }
    }

    #[inline]
    fn as_view(&self) -> BodyView<'_> {
        BodyView::Json(self)
    }

    #[inline]
    fn measure_json(&self) -> usize {
        self.len()
    }
}

impl ReturnedBody for RecordBody {
    #[inline]
    fn from_stored(body: RecordBody) -> Self {
        if body.has_large_values() { Self::copy_from(body.view()) } else { body }
    }

    #[inline]
    fn copy_from(body: BodyView<'_>) -> Self {
        match body {
            BodyView::Json(json) => Self::Json(Bytes::copy_from_slice(json)),
            BodyView::Packed(PackedView { id, stamp, row }) if row.has_large_values() => {
                Self::from_parts(id, stamp, row.inline_values(id))
            }
            BodyView::Packed(PackedView { id, stamp, row }) => {
                Self::from_parts(id, stamp, PackedRow::copy_from(row))
            }
        }
    }

    #[inline]
    fn as_view(&self) -> BodyView<'_> {
        self.view()
    }

    #[inline]
    fn measure_json(&self) -> usize {
        self.len()
    }
}
