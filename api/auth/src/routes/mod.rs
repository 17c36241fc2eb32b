//! HTTP handlers, which parse requests and call `flows`.

pub(crate) mod account_page;
pub(crate) mod admin;
pub(crate) mod admin_settings;
pub(crate) mod api_keys;
pub(crate) mod audit;
pub(crate) mod audit_verify;
pub(crate) mod captured_mails;
pub(crate) mod factors;
pub(crate) mod mail_server;
pub(crate) mod mail_sign_in;
pub(crate) mod manage;
pub(crate) mod missing;
pub(crate) mod oauth;
pub(crate) mod operator_links;
pub(crate) mod passkeys;
pub(crate) mod reauthenticate;
pub(crate) mod sessions;
pub(crate) mod sign_in;
pub(crate) mod user;
pub(crate) mod user_import;
pub(crate) mod verify;
