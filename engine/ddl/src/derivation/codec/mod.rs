//! Converts between the model and the typed records that the catalog stores.
//!
//! Both directions name every field, so that a new one cannot be forgotten. Fields that matter only
//! while a script is applied, such as statement positions, are not stored.

mod access;
mod elements;
mod identities;
mod shared;
mod tables;
mod translations;

pub(crate) use access::decode_roles;
pub(crate) use elements::encode_policy;
pub(crate) use identities::{decode_identities, decode_object, encode_identity};
pub(crate) use shared::{decode_shared, encode_shared};
pub(crate) use tables::{
    decode_index, decode_table, encode_link, encode_partitioning, encode_table,
};
pub(crate) use translations::TRANSLATOR_VERSION;
pub use translations::{decode_translation, encode_translation};
