//! Read consistency options: `consistency`, `max_staleness_ms`, `as_of` and `Aerodb-Min-Revision`.

use std::time::Duration;

use axum::extract::Request;
use http::HeaderMap;

use crate::request::params::{QueryParams, number};
use crate::state::{Freshness, FreshnessMode};
use aerodb_api_http::error::Problem;

/// The header with the minimum revision for a session read.
const MIN_REVISION: &str = "aerodb-min-revision";

impl Freshness {
    /// Consumes the consistency parameters, including `as_of`.
    pub fn take(params: &mut QueryParams, headers: &HeaderMap) -> Result<Self, Problem> {
        let as_of = params.take_number("as_of", 0, u64::MAX)?;
        Ok(Self { mode: FreshnessMode::take(params, headers)?, as_of })
    }
}

impl FreshnessMode {
    /// Consumes the consistency mode from the query parameters and headers.
    pub fn take(params: &mut QueryParams, headers: &HeaderMap) -> Result<Self, Problem> {
        let max_staleness_ms = params.take_number("max_staleness_ms", 0, u64::MAX)?;
        let min_revision = match headers.get(MIN_REVISION) {
            None => None,
            Some(value) => {
                let revision = value
                    .to_str()
                    .map_err(|_| "expected a revision number".to_owned())
                    .and_then(|text| number(text, 0, u64::MAX));
                Some(revision.map_err(|message| Problem::header("Aerodb-Min-Revision", message))?)
            }
        };
        let mode = match params.take("consistency").as_deref() {
            // A linearizable read already satisfies any minimum revision.
            None | Some("linearizable") => FreshnessMode::Linearizable,
            Some("session") => FreshnessMode::Session { min_revision: min_revision.unwrap_or(0) },
            Some("stale") if min_revision.is_some() => {
                return Err(Problem::header(
                    "Aerodb-Min-Revision",
                    "not supported with consistency=stale; use consistency=session",
                ));
            }
            Some("stale") => {
                FreshnessMode::Stale { max_staleness: max_staleness_ms.map(Duration::from_millis) }
            }
            Some(_) => {
                return Err(Problem::parameter(
                    "consistency",
                    "expected `linearizable`, `session` or `stale`",
                ));
            }
        };
        match (max_staleness_ms, mode) {
            (Some(_), FreshnessMode::Linearizable | FreshnessMode::Session { .. }) => {
                Err(Problem::parameter("max_staleness_ms", "requires consistency=stale"))
            }
            _ => Ok(mode),
        }
    }
}

/// The consistency of a read that accepts no other query parameters.
pub fn only_freshness(request: &Request) -> Result<Freshness, Problem> {
    let mut params = QueryParams::parse(request.uri().query())?;
    let mode = FreshnessMode::take(&mut params, request.headers())?;
    params.finish()?;
    Ok(Freshness { mode, as_of: None })
}

#[cfg(test)]
mod tests {
    use aerodb_raft::ReadConsistency;
    use http::HeaderValue;

    use super::*;
    use aerodb_api_http::error::Code;

    fn check(query: &str, min_revision: Option<&str>) -> Result<Freshness, Code> {
        let mut headers = HeaderMap::new();
        if let Some(value) = min_revision {
            headers.insert(MIN_REVISION, HeaderValue::from_str(value).unwrap());
        }
        let mut params = QueryParams::parse(Some(query)).unwrap();
        let freshness = Freshness::take(&mut params, &headers).map_err(|problem| problem.code())?;
        params.finish().expect("every parameter is taken");
        Ok(freshness)
    }

    fn mode(mode: FreshnessMode) -> Result<Freshness, Code> {
        Ok(Freshness { mode, as_of: None })
    }

    #[test]
    fn consistency_parameters_select_the_freshness() {
        assert_eq!(check("", None), mode(FreshnessMode::Linearizable));
        assert_eq!(check("consistency=linearizable", Some("7")), mode(FreshnessMode::Linearizable));
        assert_eq!(
            check("consistency=session", Some("7")),
            mode(FreshnessMode::Session { min_revision: 7 })
        );
        assert_eq!(
            check("consistency=session", None),
            mode(FreshnessMode::Session { min_revision: 0 })
        );
        assert_eq!(
            check("consistency=stale", None),
            mode(FreshnessMode::Stale { max_staleness: None })
        );
        let bounded = FreshnessMode::Stale { max_staleness: Some(Duration::from_millis(250)) };
        assert_eq!(check("consistency=stale&max_staleness_ms=250", None), mode(bounded));
        assert_eq!(
            check("as_of=9", None),
            Ok(Freshness { mode: FreshnessMode::Linearizable, as_of: Some(9) })
        );
    }

    #[test]
    fn consistency_parameters_that_contradict_are_refused() {
        for (query, min_revision, code) in [
            ("consistency=eventual", None, Code::InvalidParameter),
            ("consistency=", None, Code::InvalidParameter),
            ("max_staleness_ms=1", None, Code::InvalidParameter),
            ("consistency=session&max_staleness_ms=1", None, Code::InvalidParameter),
            ("consistency=stale&max_staleness_ms=-1", None, Code::InvalidParameter),
            ("consistency=stale", Some("7"), Code::InvalidHeader),
            ("consistency=session", Some("x"), Code::InvalidHeader),
            ("as_of=-1", None, Code::InvalidParameter),
            ("as_of=latest", None, Code::InvalidParameter),
        ] {
            assert_eq!(check(query, min_revision), Err(code), "{query}");
        }
    }

    #[test]
    fn as_of_reads_need_only_reach_the_revision() {
        let as_of =
            Freshness { mode: FreshnessMode::Stale { max_staleness: None }, as_of: Some(3) };
        assert!(matches!(as_of.consistency(), ReadConsistency::AtLeast { revision: 3 }));
        assert!(!as_of.shows_age());
    }
}
