//! Converts the items of a [`super::SpooledList`] to SQL values and back. Only the process that has
//! written them reads them, so the format can change freely.

use std::any::Any;
use std::sync::Arc;

use crate::base::{SqlError, SqlResult, sqlstate};
use crate::value::SqlValue;

/// Something that many items refer to and that stays in memory, such as a table.
pub(super) type SharedObject = Arc<dyn Any + Send + Sync>;

#[cold]
pub(super) fn report_missing_item() -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "a temporary file of the transaction is corrupt")
}

/// An item of a [`super::SpooledList`].
pub trait SpooledItem: Sized {
    /// The approximate memory of the item. It must return the same value every time.
    fn measure_memory(&self) -> usize;

    /// Writes the item.
    fn encode(&self, encoder: &mut ItemEncoder);

    /// Reads what [`Self::encode`] wrote.
    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self>;
}

/// Collects the items of one batch.
#[derive(Default)]
pub struct ItemEncoder {
    pub(super) values: Vec<SqlValue>,
    pub(super) shared: Vec<SharedObject>,
}

impl ItemEncoder {
    /// Writes a number.
    pub fn write_number(&mut self, number: usize) {
        self.values.push(SqlValue::Int(number as i64));
    }

    /// Writes a boolean.
    pub fn write_bool(&mut self, is_true: bool) {
        self.values.push(SqlValue::Bool(is_true));
    }

    /// Writes a byte string.
    pub fn write_bytes(&mut self, bytes: &[u8]) {
        self.values.push(SqlValue::Bytes(bytes.into()));
    }

    /// Writes a list of values.
    pub fn write_values(&mut self, values: &[SqlValue]) {
        self.write_number(values.len());
        self.values.extend_from_slice(values);
    }

    /// Writes a reference to `object`, which stays in memory.
    pub fn write_shared<S: Any + Send + Sync>(&mut self, object: &Arc<S>) {
        let is_same = |it: &SharedObject| std::ptr::addr_eq(Arc::as_ptr(it), Arc::as_ptr(object));
        let at = self.shared.iter().position(is_same).unwrap_or(self.shared.len());
        if at == self.shared.len() {
            self.shared.push(object.clone());
        }
        self.write_number(at);
    }
}

/// Reads what an [`ItemEncoder`] wrote, in the same order.
pub struct ItemDecoder<'b> {
    pub(super) values: std::vec::IntoIter<SqlValue>,
    pub(super) shared: &'b [SharedObject],
}

impl ItemDecoder<'_> {
    /// Reads a number.
    pub fn read_number(&mut self) -> SqlResult<usize> {
        match &self.values.next() {
            Some(SqlValue::Int(number)) => Ok(*number as usize),
            _ => Err(report_missing_item()),
        }
    }

    /// Reads a boolean.
    pub fn read_bool(&mut self) -> SqlResult<bool> {
        match &self.values.next() {
            Some(SqlValue::Bool(is_true)) => Ok(*is_true),
            _ => Err(report_missing_item()),
        }
    }

    /// Reads a byte string, and converts it with `parse`.
    pub fn read_bytes<T, E>(
        &mut self,
        parse: impl FnOnce(Vec<u8>) -> Result<T, E>,
    ) -> SqlResult<T> {
        match &self.values.next() {
            Some(SqlValue::Bytes(bytes)) => {
                parse(bytes.to_vec()).map_err(|_| report_missing_item())
            }
            _ => Err(report_missing_item()),
        }
    }

    /// Reads a list of values.
    pub fn read_values(&mut self) -> SqlResult<Vec<SqlValue>> {
        let count = self.read_number()?;
        if count > self.values.len() {
            return Err(report_missing_item());
        }
        Ok(self.values.by_ref().take(count).collect())
    }

    /// Reads a reference.
    pub fn read_shared<S: Any + Send + Sync>(&mut self) -> SqlResult<Arc<S>> {
        let at = self.read_number()?;
        let object = self.shared.get(at).cloned();
        object.and_then(|it| it.downcast::<S>().ok()).ok_or_else(report_missing_item)
    }
}

impl SpooledItem for String {
    fn measure_memory(&self) -> usize {
        size_of::<Self>() + self.len()
    }

    fn encode(&self, encoder: &mut ItemEncoder) {
        encoder.write_bytes(self.as_bytes());
    }

    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self> {
        decoder.read_bytes(Self::from_utf8)
    }
}

impl<T: SpooledItem> SpooledItem for Arc<T> {
    fn measure_memory(&self) -> usize {
        T::measure_memory(self)
    }

    fn encode(&self, encoder: &mut ItemEncoder) {
        T::encode(self, encoder);
    }

    fn decode(decoder: &mut ItemDecoder<'_>) -> SqlResult<Self> {
        T::decode(decoder).map(Self::new)
    }
}
