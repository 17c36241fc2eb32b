//! Parameters of a request: the query of its URL, and its preferences.

use std::collections::BTreeMap;

use aerodb_engine::sql::interpreter::SessionZone;
use aerodb_engine::view::CountMode;
use http::request::Parts;
use http::{HeaderMap, header};

use super::error::{RestError, RestFailure};
use super::query_checks::check_repeats;
use aerodb_api_core::postgrest_query::{self, EmbeddedResource, RowCondition, SelectItem};
use aerodb_api_core::request::params;
use aerodb_api_core::state::{Freshness, FreshnessMode};

/// Rows of one answer, at most.
pub(super) const ROWS_MAX: usize = 1_000;
/// Rows that are skipped, at most: no collection has more, and sums with it are still numbers.
const OFFSET_MAX: usize = u32::MAX as usize;

/// Which rows, and in which order.
#[derive(Clone, Debug, Default)]
pub(super) struct RowSelection {
    pub(super) conditions: Vec<RowCondition>,
    /// Conditions that ask, within `and` or `or`, whether there are embedded rows.
    pub(super) on_embedded: Vec<RowCondition>,
    pub(super) order: Option<String>,
    pub(super) limit: Option<usize>,
    pub(super) offset: usize,
}

/// The query of a URL.
#[derive(Debug, Default)]
pub(super) struct UrlQuery {
    pub(super) items: Vec<SelectItem>,
    pub(super) rows: RowSelection,
    /// The URL has conditions on the rows: an update or a deletion is not of all.
    pub(super) is_filtered: bool,
    /// Rows of embedded collections, by their path: `comments`, `comments.author`.
    pub(super) embedded: BTreeMap<String, RowSelection>,
    /// Of an upsert: the columns that tell whether a row is there.
    pub(super) on_conflict: Option<Vec<String>>,
    /// Of a write: the columns that count in the body.
    pub(super) columns: Option<Vec<String>>,
    /// The zone of `Prefer: timezone`, unless it is unknown.
    pub(super) time_zone: Option<String>,
}

/// The form of the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RowFormat {
    Array { without_nulls: bool },
    Object { without_nulls: bool },
    Csv,
}

/// Preferences from `Prefer` and `Accept`.
#[derive(Clone, Copy, Debug)]
pub(super) struct RequestPreferences {
    pub(super) form: RowFormat,
    pub(super) count: CountMode,
    /// The rows that were written are wanted.
    pub(super) returns_rows: bool,
    pub(super) resolution: Option<ConflictResolution>,
    /// A row that lacks a column of [`UrlQuery::columns`] gets its default, not null.
    pub(super) has_defaults: bool,
    pub(super) affected_max: Option<u64>,
    /// A time zone other than UTC is wanted.
    pub(super) has_time_zone: bool,
    /// A preference that cannot be applied is an error.
    pub(super) is_strict: bool,
}

/// Treatment of existing rows by an insert.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConflictResolution {
    Merge,
    Ignore,
}

impl UrlQuery {
    pub(super) fn parse(parts: &Parts) -> Result<Self, RestFailure> {
        Self::of_request(params::pairs(parts.uri.query())?, &parts.headers)
    }

    /// Reads the parameters and the headers of a request.
    pub(super) fn of_request(
        pairs: Vec<(String, String)>,
        headers: &HeaderMap,
    ) -> Result<Self, RestFailure> {
        let mut query = Self::of_pairs(pairs)?;
        check_headers(headers)?;
        query.time_zone = find_time_zone(headers).map(str::to_owned);
        if let Some((from, to)) = range(headers) {
            query.rows.restrict_to_range(from, to)?;
        }
        Ok(query)
    }

    /// The time zone of the request: the preferred one, or else the database's. `None` is UTC.
    pub(super) fn choose_zone(&self, catalog: &aerodb_engine::Catalog) -> Option<SessionZone> {
        if let Some(name) = &self.time_zone {
            return SessionZone::find(name).ok().filter(|zone| !zone.is_utc());
        }
        let zone = catalog.sql().catalog().default_zone();
        (!zone.is_utc()).then(|| zone.clone())
    }

    /// Reads the parameters of a URL.
    pub(super) fn of_pairs(pairs: Vec<(String, String)>) -> Result<Self, RestFailure> {
        let mut query = Self { items: vec![SelectItem::Everything], ..Self::default() };
        for (name, value) in pairs {
            match name.as_str() {
                "select" => {
                    query.items =
                        postgrest_query::items(&value).map_err(|error| error.within("select"))?
                }
                "on_conflict" | "columns" => {
                    let columns = postgrest_query::column_list(&value);
                    let columns = Some(columns.map_err(|error| error.within(&name))?);
                    match name.as_str() {
                        "columns" => query.columns = columns,
                        _ => query.on_conflict = columns,
                    }
                }
                _ => {
                    let (place, name) = embedded(&name);
                    let rows = match place {
                        Some(place) => query.embedded.entry(place.to_owned()).or_default(),
                        None => &mut query.rows,
                    };
                    rows.take(name, value)?;
                }
            }
        }
        check_repeats(&query.items)?;
        query.is_filtered = !query.rows.conditions.is_empty();
        query.rows.require_embedded(&mut query.items);
        for (place, rows) in &mut query.embedded {
            let items = place.split('.').try_fold(&mut query.items, |items, name| {
                find_embedded(items, name).map(|wanted| &mut wanted.items)
            });
            rows.require_embedded(items.ok_or_else(|| not_embedded(place))?);
        }
        Ok(query)
    }
}

fn find_embedded<'i>(items: &'i mut [SelectItem], name: &str) -> Option<&'i mut EmbeddedResource> {
    items.iter_mut().find_map(|item| match item {
        SelectItem::Embedded(wanted) if wanted.name == name => Some(wanted),
        _ => None,
    })
}

pub(super) fn not_embedded(place: &str) -> RestError {
    RestError::new(
        400,
        "PGRST108",
        format!("'{place}' is not an embedded resource in this request"),
    )
    .hint(format!(
        "Verify that '{place}' is included in the 'select' query parameter. For a path within a column, use `data->city`."
    ))
}

/// Rejects headers that would otherwise be ignored.
pub(super) fn check_headers(headers: &HeaderMap) -> Result<(), RestError> {
    let text =
        |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
    let profiles = [text("accept-profile"), text("content-profile")];
    if let Some(other) = profiles.into_iter().find(|name| !matches!(*name, "" | "public")) {
        return Err(RestError::new(406, "PGRST106", format!("Invalid schema: {other}")).hint(
            "select an exposed schema with Accept-Profile for GET and HEAD, and with \
                 Content-Profile for other methods",
        ));
    }
    let accept = text("accept");
    if accept.starts_with("application/vnd.pgrst.plan")
        || accept.starts_with("application/geo+json")
    {
        return Err(RestError::new(
            406,
            "PGRST107",
            format!("None of these media types are available: {accept}"),
        )
        .hint("use `POST /api/{collection}/explain` to see a query plan"));
    }
    let is_strict = list_preferences(headers).any(|one| one == "handling=strict");
    // Ignoring these two would write what the client wants to prevent.
    let is_binding = |one: &str| one.starts_with("tx=rollback") || one.starts_with("max-affected");
    let invalid: Vec<&str> = list_preferences(headers)
        .filter(|one| !is_supported(one) && (is_strict || is_binding(one)))
        .collect();
    if invalid.is_empty() {
        return Ok(());
    }
    Err(refuse_preferences(&invalid.join(", ")))
}

fn refuse_preferences(names: &str) -> RestError {
    RestError::new(400, "PGRST122", "Invalid preferences given with handling=strict")
        .details(format!("Invalid preferences: {names}"))
        .hint("remove or correct these preferences; nothing was written")
}

/// The zone of `Prefer: timezone`, unless it is unknown.
pub(super) fn find_time_zone(headers: &HeaderMap) -> Option<&str> {
    let name = list_preferences(headers).find_map(|one| one.strip_prefix("timezone="))?;
    SessionZone::find(name).is_ok().then_some(name)
}

/// The preferences in all `Prefer` headers.
fn list_preferences(headers: &HeaderMap) -> impl Iterator<Item = &str> {
    let lines = headers.get_all("prefer").into_iter().filter_map(|value| value.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim).filter(|one| !one.is_empty())
}

fn is_supported(preference: &str) -> bool {
    match preference.split_once('=').unwrap_or((preference, "")) {
        ("count", "exact" | "planned" | "estimated")
        | ("return", "representation" | "minimal")
        | ("resolution", "merge-duplicates" | "ignore-duplicates")
        | ("missing", "default" | "null")
        | ("handling", "strict" | "lenient")
        | ("tx", "commit") => true,
        ("timezone", name) => SessionZone::find(name).is_ok(),
        ("max-affected", rows) => rows.parse::<u64>().is_ok(),
        _ => false,
    }
}

/// Splits `comments.order` into the collection and the parameter. A dot behind an arrow is none.
fn embedded(name: &str) -> (Option<&str>, &str) {
    let column = name.find("->").unwrap_or(name.len());
    match name[..column].rfind('.') {
        Some(at) if !matches!(name, "not.and" | "not.or") => {
            // `comments.not.or` negates a list of conditions on comments.
            let at = name[..at].strip_suffix(".not").map_or(at, str::len);
            (Some(&name[..at]), &name[at + 1..])
        }
        _ => (None, name),
    }
}

impl RowSelection {
    /// Finds the conditions on whether there are embedded rows. `users=not.is.null` selects rows
    /// with an embedded user, `users=is.null` those without one; both can also stand in a list.
    fn require_embedded(&mut self, items: &mut [SelectItem]) {
        for condition in std::mem::take(&mut self.conditions) {
            if let Some((column, is_null)) = condition.null_test()
                && let Some(wanted) = find_embedded(items, column)
            {
                wanted.required = Some(!is_null);
                continue;
            }
            let mut columns = Vec::new();
            condition.null_tested(&mut columns);
            match columns.iter().any(|column| find_embedded(items, column).is_some()) {
                true => self.on_embedded.push(condition),
                false => self.conditions.push(condition),
            }
        }
    }

    /// Intersects `offset` and `limit` with the inclusive range of a `Range` header.
    fn restrict_to_range(&mut self, from: usize, to: Option<usize>) -> Result<(), RestError> {
        if to.is_some_and(|to| to < from) {
            return Err(RestError::new(416, "PGRST103", "Requested range not satisfiable")
                .details("The Range header ends before it begins."));
        }
        let own_end = self.limit.map(|limit| self.offset.saturating_add(limit));
        let end = own_end.into_iter().chain(to.map(|to| to + 1)).min();
        self.offset = self.offset.max(from);
        self.limit = end.map(|end| end.saturating_sub(self.offset));
        Ok(())
    }

    fn take(&mut self, name: &str, value: String) -> Result<(), RestFailure> {
        let number = || {
            value.parse::<usize>().map_err(|_| match value.starts_with('-') {
                true => RestError::new(416, "PGRST103", "Requested range not satisfiable")
                    .details(format!("{name} should be greater than or equal to zero.")),
                false => RestError::new(
                    400,
                    "PGRST100",
                    format!("invalid {name} `{value}`: expected a non-negative integer"),
                ),
            })
        };
        match name {
            "order" => self.order = Some(value),
            "limit" => self.limit = Some(number()?),
            "offset" => self.offset = number()?.min(OFFSET_MAX),
            _ => {
                let condition =
                    RowCondition::parameter(name, &value).map_err(|error| error.within(name))?;
                self.conditions.push(condition);
            }
        }
        Ok(())
    }
}

/// `Range: 0-9`, which earlier clients send.
fn range(headers: &HeaderMap) -> Option<(usize, Option<usize>)> {
    let (from, to) =
        headers.get(header::RANGE)?.to_str().ok()?.trim_start_matches("items=").split_once('-')?;
    let row = |text: &str| text.parse::<usize>().ok().map(|row| row.min(OFFSET_MAX));
    Some((row(from)?, row(to)))
}

impl RequestPreferences {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let accept =
            headers.get(header::ACCEPT).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let without_nulls = accept.contains("nulls=stripped");
        let form = match accept {
            accept if accept.contains("vnd.pgrst.object") => RowFormat::Object { without_nulls },
            accept if accept.starts_with("text/csv") => RowFormat::Csv,
            _ => RowFormat::Array { without_nulls },
        };
        let mut preferences = Self {
            form,
            count: CountMode::None,
            returns_rows: false,
            resolution: None,
            has_defaults: false,
            affected_max: None,
            has_time_zone: find_time_zone(headers).is_some_and(|name| name != "UTC"),
            is_strict: false,
        };
        for (name, value) in list_preferences(headers).filter_map(|one| one.split_once('=')) {
            match (name, value) {
                ("count", "exact") => preferences.count = CountMode::Exact,
                ("count", "planned" | "estimated") => preferences.count = CountMode::Estimated,
                ("return", value) => preferences.returns_rows = value == "representation",
                ("resolution", "merge-duplicates") => {
                    preferences.resolution = Some(ConflictResolution::Merge)
                }
                ("resolution", "ignore-duplicates") => {
                    preferences.resolution = Some(ConflictResolution::Ignore)
                }

                ("handling", "strict") => preferences.is_strict = true,
                ("missing", value) => preferences.has_defaults = value == "default",
                ("max-affected", value) => preferences.affected_max = value.parse().ok(),
                _ => {}
            }
        }
        preferences
    }

    /// Refuses a binding time zone where the request can only use UTC.
    pub(super) fn refuse_time_zone(self) -> Result<(), RestError> {
        if self.has_time_zone && self.is_strict {
            Err(refuse_preferences("timezone"))
        } else {
            Ok(())
        }
    }
}

/// How fresh a read must be: `Aerodb-As-Of` reads a former revision, `Aerodb-Min-Revision` anything
/// as new as what the client has seen.
pub(super) fn freshness(headers: &HeaderMap) -> Result<Freshness, RestFailure> {
    let number = |name: &str| match headers.get(name) {
        None => Ok(None),
        Some(value) => {
            value.to_str().ok().and_then(|text| text.parse().ok()).map(Some).ok_or_else(|| {
                RestError::new(
                    400,
                    "PGRST100",
                    format!(
                        "{name}: expected a revision, as returned in the Aerodb-Revision header"
                    ),
                )
            })
        }
    };
    let mode = match number("aerodb-min-revision")? {
        Some(min_revision) => FreshnessMode::Session { min_revision },
        None => FreshnessMode::Linearizable,
    };
    Ok(Freshness { mode, as_of: number("aerodb-as-of")? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_of_embedded_collections_are_told_apart() {
        for (name, place, rest) in [
            ("id", None, "id"),
            ("not.or", None, "not.or"),
            ("data->a.b", None, "data->a.b"),
            ("comments.order", Some("comments"), "order"),
            ("comments.author.name", Some("comments.author"), "name"),
            ("comments.not.or", Some("comments"), "not.or"),
            ("comments.data->>x", Some("comments"), "data->>x"),
        ] {
            assert_eq!(embedded(name), (place, rest), "{name}");
        }
    }

    #[test]
    fn request_preferences_are_read_from_prefer_and_accept() {
        let headers = HeaderMap::from_iter([
            (header::ACCEPT, "application/vnd.pgrst.object+json;nulls=stripped".parse().unwrap()),
            (
                http::HeaderName::from_static("prefer"),
                "return=representation, resolution=merge-duplicates,count=exact,max-affected=5"
                    .parse()
                    .unwrap(),
            ),
        ]);
        let preferences = RequestPreferences::of(&headers);
        assert_eq!(preferences.form, RowFormat::Object { without_nulls: true });
        assert!(
            preferences.returns_rows && preferences.resolution == Some(ConflictResolution::Merge)
        );
        assert!(preferences.count == CountMode::Exact && preferences.affected_max == Some(5));
    }
}
