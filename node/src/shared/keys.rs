//! Generates service keys and idempotency keys.

/// The file in a node's data directory in which `aerodb admin new-service-key` leaves its request.
pub(crate) const REQUEST_FILE: &str = "new-service-key";

/// A new service key. Its prefix names its kind, so that found keys can be recognised.
pub(crate) fn random_service_key() -> String {
    let random: [u8; 32] = rand::random();
    format!("aero_sk_{}", hex::encode(random))
}

/// A key that no other request has.
pub(crate) fn random_key() -> String {
    format!("{:032x}", rand::random::<u128>())
}
