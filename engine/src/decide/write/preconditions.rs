//! Checks the preconditions of a conditional write: a document's revision, its existence, or a
//! filter that it must match.

use aerodb_proto::precondition::Kind as Condition;
use aerodb_proto::{Precondition, Refusal};

use super::target::TargetCollection;
use super::writer::OverlayWriter;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::document::date_time::InCollection;
use crate::document::filter::Filter;
use crate::document::json;
use crate::document::matcher::FilterMatcher;
use crate::storage::state::record::DocumentRecord;
use crate::{planted, prepare};

impl OverlayWriter<'_> {
    /// Fails if a precondition does not hold for the document `existing`.
    pub(in crate::decide) fn check_preconditions(
        &self,
        target: &TargetCollection,
        id: &str,
        preconditions: &[Precondition],
        existing: Option<&DocumentRecord>,
    ) -> Result<(), DecideError> {
        if preconditions.is_empty() {
            return Ok(());
        }
        // Revision preconditions refer to the state before the command.
        let base = match self.overlay.base(target.id, id)? {
            Some(document) if self.is_visible(target, &document)? => Some(document.revision),
            _ => None,
        };
        let is_current = |expected: &u64| {
            base.is_some_and(|it| {
                self.overlay.catalog().matches_expected_revision(target.id, *expected, it)
            })
        };
        for condition in preconditions {
            let holds = match &condition.kind {
                Some(Condition::IfRevision(expected)) => is_current(expected),
                Some(Condition::IfAnyRevision(expected)) => {
                    expected.revisions.iter().any(is_current)
                }
                Some(Condition::IfExists(expected)) => !expected || existing.is_some(),
                Some(Condition::IfAbsent(expected)) => !expected || existing.is_none(),
                Some(Condition::IfMatches(filter)) => match existing {
                    Some(document) => {
                        FilterMatcher::new(&self.parse_condition(target, filter)?)
                            .matches_view::<DecideError>(document.body.view(), self.meter)?
                    }
                    None => false,
                },
                // An unknown condition comes from a newer version, so fail closed.
                None => false,
            };
            if !holds && !planted!("if-match-ignored") {
                return Err(precondition_failed(id, condition, base, existing).into());
            }
        }
        Ok(())
    }

    /// Parses a filter for documents of `target`, and charges the compilation of its patterns.
    pub(in crate::decide) fn parse_filter(
        &self,
        target: &TargetCollection,
        bytes: &[u8],
    ) -> Result<Filter, DecideError> {
        let filter = self.parse_permitted(target, bytes)?;
        Ok(match self.overlay.catalog().by_id(target.id) {
            Some(collection) => filter.in_collection(collection),
            None => filter,
        })
    }

    /// Like [`Self::parse_filter`], for a condition. It arrives as the client wrote it, because it
    /// is prepared without reading the collection.
    fn parse_condition(
        &self,
        target: &TargetCollection,
        bytes: &[u8],
    ) -> Result<Filter, DecideError> {
        let filter = self.parse_permitted(target, bytes)?;
        let catalog = self.overlay.catalog();
        let Some(collection) = catalog.by_id(target.id) else { return Ok(filter) };
        Ok(catalog
            .convert_operands(collection, &filter)
            .unwrap_or(filter)
            .in_collection(collection))
    }

    fn parse_permitted(
        &self,
        target: &TargetCollection,
        bytes: &[u8],
    ) -> Result<Filter, DecideError> {
        let value = json::parse(bytes, &prepare::command_limits(self.limits));
        let value = value.map_err(|error| refusal(error.code(), error.to_string()))?;
        let filter = Filter::parse_metered(&value, self.meter)?;
        let filter = filter.map_err(|error| refusal(error.code(), error.to_string()))?;
        self.check_filtered_fields(target, &filter)?;
        Ok(filter)
    }
}

fn precondition_failed(
    id: &str,
    condition: &Precondition,
    base: Option<u64>,
    existing: Option<&DocumentRecord>,
) -> Refusal {
    let detail = match (&condition.kind, base, existing) {
        (Some(Condition::IfMatches(_)), _, Some(_)) => {
            format!("document {id:?} does not match the filter")
        }
        (Some(Condition::IfRevision(_) | Condition::IfAnyRevision(_)), Some(revision), _) => {
            format!("document {id:?} is at revision {revision}: read it again, then retry")
        }
        (_, _, Some(_)) => format!("document {id:?} already exists"),
        (_, _, None) => format!("document {id:?} does not exist"),
    };
    Refusal { document_id: id.to_owned(), ..refusal("precondition_failed", detail) }
}
