//! Pagination cursors. A cursor holds the end of a page, and is authenticated together with the
//! query and the caller. The next page starts there, at the same revision. A cursor from another
//! query, caller or cluster epoch is rejected.

use aerodb_proto as proto;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use hmac::{Hmac, KeyInit, Mac};
use prost::Message;
use sha2::Sha256;

use super::{QueryError, StateView};
use crate::document::json::{self, Value};
use crate::storage::error::Error;
use crate::storage::state::keys;

/// The length of the *seal*: the truncated HMAC at the start of a cursor.
const SEAL_BYTES: usize = 16;
/// The maximum length of a cursor, so that it fits in a URL or header.
pub(super) const CURSOR_BYTES_MAX: usize = 1_024;

/// The end of a page.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PagePosition {
    /// The revision that all pages are read at.
    pub(super) revision: u64,
    /// The sort key of the last item.
    pub(super) key: Vec<Value>,
    /// The id of the last item.
    pub(super) id: String,
}

/// The position in a cursor. A long sort key is left out and read again from the document or group.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum CursorPosition {
    /// After the item with this sort key and ID.
    Key(Vec<Value>, String),
    /// After the document with this ID.
    Document(String),
    /// After this number of groups.
    Groups(u64),
}

impl StateView {
    /// Encodes `position` for the query with this `fingerprint`. `passed`: the number of groups so
    /// far; 0 for documents.
    pub(super) fn seal_cursor(
        &self,
        position: PagePosition,
        passed: u64,
        fingerprint: &[u8],
    ) -> Result<String, QueryError> {
        let PagePosition { revision, key, id } = position;
        let sort_key = Value::Array(key).to_bytes().into();
        let mut cursor = proto::Cursor { epoch: self.epoch(), revision, sort_key, id, passed: 0 };
        // If the Base64 form would be too long, keep only the document ID or the number of groups.
        if 4 * (SEAL_BYTES + cursor.encoded_len()).div_ceil(3) > CURSOR_BYTES_MAX {
            cursor.sort_key.clear();
            if passed > 0 {
                cursor = proto::Cursor { id: String::new(), passed, ..cursor };
            }
        }
        let bytes = cursor.encode_to_vec();
        let seal = self.build_mac(&bytes, fingerprint)?.finalize().into_bytes();
        Ok(URL_SAFE_NO_PAD.encode([&seal[..SEAL_BYTES], &bytes].concat()))
    }

    /// Decodes `cursor`, if it belongs to this query.
    pub(super) fn open_cursor(
        &self,
        cursor: &str,
        fingerprint: &[u8],
    ) -> Result<(u64, CursorPosition), QueryError> {
        let bytes = URL_SAFE_NO_PAD.decode(cursor).map_err(|_| invalid())?;
        let (seal, bytes) = bytes.split_at_checked(SEAL_BYTES).ok_or_else(invalid)?;
        // Compare in constant time, so that the MAC cannot be guessed byte by byte.
        self.build_mac(bytes, fingerprint)?.verify_truncated_left(seal).map_err(|_| invalid())?;
        let cursor = proto::Cursor::decode(bytes).map_err(|_| invalid())?;
        if cursor.epoch != self.epoch() {
            return Err(invalid());
        }
        let position = match (cursor.passed, &cursor.sort_key[..]) {
            (0, []) => CursorPosition::Document(cursor.id),
            (0, key) => match json::parse(key, &json::STORED) {
                Ok(Value::Array(key)) => CursorPosition::Key(key, cursor.id),
                _ => return Err(invalid()),
            },
            (passed, _) => CursorPosition::Groups(passed),
        };
        Ok((cursor.revision, position))
    }

    /// Authenticates the position of a subscriber, which `description` identifies.
    ///
    /// # Errors
    /// If the storage fails.
    pub fn seal_position(&self, description: &str) -> Result<u128, QueryError> {
        let mac = self.build_position_mac(description)?.finalize().into_bytes();
        let mut seal = [0; SEAL_BYTES];
        seal.copy_from_slice(&mac[..SEAL_BYTES]);
        Ok(u128::from_be_bytes(seal))
    }

    /// Whether `seal` is the result of [`Self::seal_position`].
    ///
    /// # Errors
    /// If the storage fails.
    pub fn has_sealed_position(&self, description: &str, seal: u128) -> Result<bool, QueryError> {
        Ok(self.build_position_mac(description)?.verify_truncated_left(&seal.to_be_bytes()).is_ok())
    }

    fn build_position_mac(&self, description: &str) -> Result<Hmac<Sha256>, QueryError> {
        // No query has this fingerprint, so a position cannot pass for a cursor.
        self.build_mac(description.as_bytes(), format!("position in {}", self.epoch()).as_bytes())
    }

    fn build_mac(&self, bytes: &[u8], fingerprint: &[u8]) -> Result<Hmac<Sha256>, QueryError> {
        let identity = self.statistic(keys::IDENTITY).map_err(Error::from)?.unwrap_or_default();
        let identity =
            proto::Identity::decode(&*identity).map_err(|e| Error::malformed("the identity", e))?;
        let mut mac = Hmac::<Sha256>::new_from_slice(&identity.secret)
            .map_err(|e| Error::malformed("the cluster secret that signs cursors", e))?;
        mac.update(&(fingerprint.len() as u64).to_be_bytes());
        mac.update(fingerprint);
        mac.update(bytes);
        Ok(mac)
    }
}

/// The revision in `cursor`, unverified. [`StateView::open_cursor`] checks that the cursor belongs
/// to the query.
pub(super) fn peek_revision(cursor: &str) -> Result<u64, QueryError> {
    let bytes = URL_SAFE_NO_PAD.decode(cursor).map_err(|_| invalid())?;
    let (_, bytes) = bytes.split_at_checked(SEAL_BYTES).ok_or_else(invalid)?;
    Ok(proto::Cursor::decode(bytes).map_err(|_| invalid())?.revision)
}

pub(super) fn invalid() -> QueryError {
    let problem = "the cursor does not belong to this query: send it with the original filter, order, \
         select and credential, or start again without a cursor";
    QueryError::InvalidCursor(problem.into())
}
