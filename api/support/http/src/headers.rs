//! Headers by which an answer says which node gave it, at which revision, and how old that may be.

use std::time::Duration;

use axum::response::Response;
use http::{HeaderMap, HeaderName, HeaderValue};

/// The revision written, or the one read at.
pub const REVISION: HeaderName = HeaderName::from_static("aerodb-revision");
/// The node that answered.
pub const NODE: HeaderName = HeaderName::from_static("aerodb-node");
/// How old a stale read may be, milliseconds; `unknown` when the node cannot tell.
pub const AGE_MS: HeaderName = HeaderName::from_static("aerodb-age-ms");

/// At which revision an answer was read, and how old it may be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRevision {
    /// The revision that was read.
    pub revision: u64,
    /// Set for stale reads: how old at most, `None` inside when the node cannot tell.
    pub age: Option<Option<Duration>>,
}

impl ReadRevision {
    /// A read at this revision, of any age.
    pub fn revision(revision: u64) -> Self {
        Self { revision, age: None }
    }

    /// Writes the headers that say so.
    pub fn add_to(self, mut response: Response) -> Response {
        self.write(response.headers_mut());
        response
    }

    /// Writes them into `headers`.
    pub fn write(self, headers: &mut HeaderMap) {
        headers.insert(REVISION, HeaderValue::from(self.revision));
        match self.age {
            None => {}
            Some(None) => drop(headers.insert(AGE_MS, HeaderValue::from_static("unknown"))),
            Some(Some(age)) => {
                // Rounded up: it is a bound.
                let ms = u64::try_from(age.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX);
                headers.insert(AGE_MS, HeaderValue::from(ms));
            }
        }
    }
}

/// The entity tag of a revision.
pub fn etag(revision: u64) -> HeaderValue {
    let quoted = ["\"", &revision.to_string(), "\""].concat();
    HeaderValue::try_from(quoted).unwrap_or_else(|_| HeaderValue::from_static("\"0\""))
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    #[test]
    fn stale_reads_have_an_age_header() {
        let mark = |age| ReadRevision { revision: 9, age }.add_to(Response::new(Body::empty()));
        assert_eq!(mark(None).headers().get(AGE_MS), None);
        assert_eq!(mark(Some(None)).headers()[AGE_MS], "unknown");
        let known = mark(Some(Some(Duration::from_micros(1_900))));
        assert_eq!(
            (&known.headers()[AGE_MS], &known.headers()[REVISION]),
            (&"2".parse().unwrap(), &"9".parse().unwrap())
        );
    }
}
