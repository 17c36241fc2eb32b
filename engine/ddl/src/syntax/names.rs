//! The names of objects.

/// PostgreSQL truncates longer names.
pub(crate) const NAME_BYTES_MAX: usize = 63;

/// Shortens a name so that `reserved_bytes` fit after it.
pub(crate) fn truncate_name(name: &str, reserved_bytes: usize) -> &str {
    &name[..name.floor_char_boundary(NAME_BYTES_MAX - reserved_bytes)]
}
