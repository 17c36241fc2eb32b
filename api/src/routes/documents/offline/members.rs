//! The body of a request, member by member.

use aerodb_engine::filter::Filter;
use aerodb_engine::json::{Value, has_more_items};
use aerodb_engine::prepare;
use axum::body::Body;
use http::HeaderMap;

use super::super::spelling;
use aerodb_api_core::caller::Caller;
use aerodb_api_core::request::body;
use aerodb_api_core::request::negotiate::{BodyFormat, body_form};
use aerodb_api_core::state::ApiState;
use aerodb_api_http::error::{Code, Problem};

/// The members of a body that its handler has not taken yet.
pub(super) struct BodyMembers(Vec<(String, Value)>);

impl BodyMembers {
    /// Reads a body, which is a JSON object. Its member `list` has at most `items_max` items.
    pub(super) async fn read(
        state: &ApiState,
        headers: &HeaderMap,
        body: Body,
        (list, items_max): (&str, usize),
    ) -> Result<Self, Problem> {
        if body_form(headers)? != BodyFormat::Json {
            return Err(Problem::new(
                Code::UnsupportedMediaType,
                "the content type must be application/json",
            ));
        }
        let body = body::read_body(state, headers, body, state.limits().command_bytes_max).await?;
        if has_more_items(&body.bytes, Some(list), items_max) {
            return Err(too_many_items(list, items_max));
        }
        Self::of(prepare::body(&body.bytes, state.limits())?)
    }

    /// The members of `value`.
    pub(super) fn of(value: Value) -> Result<Self, Problem> {
        match value {
            Value::Object(members) => Ok(Self(members)),
            _ => Err(Problem::new(Code::BadRequest, "expected a JSON object")),
        }
    }

    /// Takes a member. Null means absent.
    pub(super) fn take(&mut self, name: &str) -> Option<Value> {
        self.take_or_null(name).filter(|value| !value.is_null())
    }

    fn take_or_null(&mut self, name: &str) -> Option<Value> {
        let at = self.0.iter().position(|(given, _)| given == name)?;
        Some(self.0.swap_remove(at).1)
    }

    pub(super) fn take_text(&mut self, name: &str) -> Result<Option<String>, Problem> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text)),
            Some(_) => Err(invalid(name, "expected a string")),
        }
    }

    pub(super) fn take_number(
        &mut self,
        name: &str,
        min: u64,
        max: u64,
    ) -> Result<Option<u64>, Problem> {
        let Some(value) = self.take(name) else { return Ok(None) };
        match value.as_u64().filter(|number| (min..=max).contains(number)) {
            Some(number) => Ok(Some(number)),
            None => Err(invalid(name, &format!("expected an integer from {min} to {max}"))),
        }
    }

    /// Takes an array of at most `max` items.
    pub(super) fn take_items(
        &mut self,
        name: &str,
        max: usize,
    ) -> Result<Option<Vec<Value>>, Problem> {
        match self.take(name) {
            None => Ok(None),
            Some(Value::Array(items)) if items.len() <= max => Ok(Some(items)),
            Some(_) => Err(too_many_items(name, max)),
        }
    }

    pub(super) fn take_filter(&mut self) -> Result<Option<Filter>, Problem> {
        self.take("filter").map(|value| spelling::filter(&value, "/filter")).transpose()
    }

    /// Refuses a request for the copy of another user than `caller`.
    ///
    /// A client whose access token could not be renewed may ask with the key of the app alone. By
    /// the policies for anonymous callers it would lose its whole copy.
    pub(super) fn check_user(&mut self, caller: &Caller) -> Result<(), Problem> {
        let Some(wanted) = self.take_or_null("user") else { return Ok(()) };
        let wanted = match &wanted {
            Value::Null => None,
            Value::String(id) => Some(id.as_str()),
            _ => return Err(invalid("user", "expected a user ID or null")),
        };
        if wanted == caller.user_id() {
            return Ok(());
        }
        let detail = match wanted {
            Some(_) => "the local copy belongs to a different user: sign in again as that user",
            None => {
                "the local copy is anonymous, but the caller is signed in: sign out, or create a new copy"
            }
        };
        Err(Problem::new(Code::Unauthorized, detail))
    }

    /// Refuses members that the handler has not taken.
    pub(super) fn finish(self) -> Result<(), Problem> {
        let Some((name, _)) = self.0.first() else { return Ok(()) };
        let shown: String = name.chars().take(64).collect();
        let detail = format!("unknown field {shown:?} in the request body");
        Err(Problem::new(Code::UnknownParameter, detail)
            .with_mistake(format!("/{shown}"), "unknown field"))
    }
}

fn too_many_items(name: &str, max: usize) -> Problem {
    invalid(name, &format!("expected an array of at most {max} items"))
}

pub(super) fn invalid(name: &str, wanted: &str) -> Problem {
    Problem::parameter(&format!("/{name}"), wanted)
}
