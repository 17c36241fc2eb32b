//! A digest of a caller's read access, for clients that keep a local copy. A policy or role change
//! modifies no document, so clients detect it through this digest.

use aerodb_engine::credential::AccessOperation;
use aerodb_engine::filter::Filter;
use aerodb_engine::policy::{DocumentAccess, PolicySide};

use super::DocumentReader;
use crate::caller::Caller;
use crate::state::CollectionView;
use aerodb_api_http::error::Problem;

/// Policies can depend on the current time. Time changes the digest at most this often.
const TIME_STEP_MS: u64 = 60_000;
/// Length of a digest in hex characters (128 bits).
const DIGEST_CHARS: usize = 32;

/// A caller's read access to a collection.
pub struct AccessDigest {
    /// Changes when the readable documents or fields change, or the collection is recreated.
    pub digest: String,
    /// No policy grants the caller access to the collection.
    pub is_closed: bool,
}

impl DocumentReader<'_> {
    /// Computes the digest of `caller`'s read access to the documents that match `filter`.
    ///
    /// The digest covers the policies with the caller's values substituted, including memberships.
    /// It also covers the epoch, because revisions are not comparable across a cluster restore, and
    /// the schema's `date-time` fields, because they affect what filters and policies match.
    pub async fn access_digest(
        &self,
        caller: &Caller,
        filter: Option<&Filter>,
    ) -> Result<AccessDigest, Problem> {
        let CollectionView { view, collection, is_bound, .. } = &self.reading;
        let access = if *is_bound {
            let who = caller.who(view)?;
            let now_ms = self.state.now_ms();
            let now_ms = now_ms - now_ms % TIME_STEP_MS;
            let runs_sql = view.policies_run_sql(collection, &who);
            let (view, collection) = (view.clone(), collection.clone());
            let (operation, side) = (AccessOperation::Select, PolicySide::Before);
            // This may read memberships from disk.
            let looking = move || view.access(&collection, &who, operation, side, now_ms);
            self.state.run_policies(Some(caller), runs_sql, looking).await?
        } else {
            DocumentAccess::Open
        };
        let readable = match &access {
            DocumentAccess::Closed => "closed".to_owned(),
            DocumentAccess::Open => "open".to_owned(),
            DocumentAccess::Where(filter) if filter.has_predicates() => {
                let (view, filter) = (view.clone(), filter.clone());
                let marking = move || {
                    view.mark_predicate_inputs(&filter).map(|mark| format!("{filter}{mark}"))
                };
                self.state.fetching(marking).await?
            }
            DocumentAccess::Where(filter) => filter.to_string(),
        };
        let wanted = filter.map(Filter::to_string).unwrap_or_default();
        let (epoch, moments) = (view.epoch(), collection.date_time_fields());
        let text = format!("{epoch}\n{}\n{moments:?}\n{readable}\n{wanted}", collection.id);
        let mut digest = blake3::hash(text.as_bytes()).to_hex().to_string();
        digest.truncate(DIGEST_CHARS);
        // Field access is a separate part of the digest: when it changes, a client must also fetch
        // its cached documents again.
        if let Some(names) = self.fields.names() {
            let fields = blake3::hash(format!("{names:?}").as_bytes()).to_hex();
            digest.push('.');
            digest.push_str(&fields[..DIGEST_CHARS]);
        }
        Ok(AccessDigest { digest, is_closed: access.is_closed() })
    }
}
