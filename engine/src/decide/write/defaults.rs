//! Defaults: the fields that a new document gets if it omits them.

use aerodb_proto::NewDocument;

use super::target::TargetCollection;
use super::writer::OverlayWriter;
use crate::base::limits::Limits;
use crate::catalog::credential::Principal;
use crate::catalog::policy::PolicyVariables;
use crate::decide::base::error::DecideError;
use crate::decide::base::refusal;
use crate::document::json::{self, Value};
use crate::prepare;

impl OverlayWriter<'_> {
    /// Adds missing defaults to a new document. Returns `None` if none is missing.
    pub(in crate::decide) fn with_defaults(
        &self,
        target: &TargetCollection,
        document: &NewDocument,
    ) -> Result<Option<NewDocument>, DecideError> {
        let Some(defaults) = self.overlay.catalog().defaults(target.id) else { return Ok(None) };
        let fields = json::parse(&document.fields, &prepare::command_limits(self.limits));
        let Value::Object(mut fields) =
            fields.map_err(|error| refusal(error.code(), error.to_string()))?
        else {
            return Ok(None);
        };
        // A write without a caller comes from a service, which has no user variables.
        let variables =
            PolicyVariables::of(self.principal.unwrap_or(&Principal::Service), self.stamp.time_ms);
        let sent_count = fields.len();
        add_defaults(&mut fields, defaults, &variables, self.limits);
        let fields = (fields.len() > sent_count).then(|| Value::Object(fields).to_bytes().into());
        Ok(fields.map(|fields| NewDocument { id: document.id.clone(), fields }))
    }
}

/// Adds the `defaults` that `fields` lacks, with their variables resolved.
pub(in crate::decide) fn add_defaults(
    fields: &mut Vec<(String, Value)>,
    defaults: &Value,
    variables: &PolicyVariables<'_>,
    limits: &Limits,
) {
    let sent_count = fields.len();
    for (name, value) in defaults.as_object().unwrap_or_default() {
        if fields[..sent_count].iter().all(|(known, _)| known != name)
            && let Some(value) = variables.resolved(value)
            && prepare::is_storable(&value, limits)
        {
            fields.push((name.clone(), value));
        }
    }
}
