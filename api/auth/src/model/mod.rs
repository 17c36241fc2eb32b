//! Stored data, settings and the rules that apply to them. Imports neither `flows` nor `routes`.

pub(crate) mod account;
pub(crate) mod apple;
pub(crate) mod authenticators;
pub(crate) mod captured_mails;
pub(crate) mod error;
pub(crate) mod factors;
pub(crate) mod flow_initiator;
pub(crate) mod hooks;
pub(crate) mod import_marks;
pub(crate) mod limits;
pub(crate) mod mail_templates;
pub(crate) mod one_time_tokens;
pub(crate) mod password;
pub(crate) mod phone;
pub(crate) mod profiles;
pub(crate) mod provider_presets;
pub(crate) mod providers;
pub(crate) mod redirect_urls;
pub(crate) mod relying_party;
pub(crate) mod settings;
pub(crate) mod smtp;
pub(crate) mod trusted_issuers;
pub(crate) mod url_query;
