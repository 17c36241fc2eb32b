//! The report entry for identities from OAuth and OIDC providers.

use std::collections::BTreeMap;

use crate::{NoteKind, PlanNote};

/// Lists the providers with their numbers of identities; `None` if there are none.
pub(crate) fn describe_providers(identities: &BTreeMap<String, u64>) -> Option<PlanNote> {
    if identities.is_empty() {
        return None;
    }
    let listed: Vec<String> =
        identities.iter().map(|(provider, count)| format!("{provider} ({count})")).collect();
    let text = format!(
        "users have identities from {}. AeroDB supports OIDC providers and the OAuth providers \
         that its manual lists; users cannot sign in through any other",
        listed.join(", ")
    );
    let advice = "configure each supported provider under the same name, and ask users of the \
                  others to reset their password";
    Some(PlanNote::new(NoteKind::Differs, "OAuth providers", text).advise(advice))
}
