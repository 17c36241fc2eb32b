//! Strict query string parsing. Unknown, duplicate and undecodable parameters are errors.

use axum::extract::FromRequestParts;
use http::request::Parts;
use percent_encoding::percent_decode_str;

use aerodb_api_http::error::{Code, Problem};

/// More than any route needs. It bounds the quadratic duplicate check.
const PARAMS_MAX: usize = 64;

/// The query parameters that the handler has not consumed yet.
#[derive(Debug, Default)]
pub struct QueryParams(Vec<(String, String)>);

impl<S: Send + Sync> FromRequestParts<S> for QueryParams {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        Self::parse(parts.uri.query())
    }
}

/// An extractor that rejects all query parameters.
#[derive(Debug)]
pub struct NoQuery;

impl<S: Send + Sync> FromRequestParts<S> for NoQuery {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        QueryParams::parse(parts.uri.query())?.finish().map(|()| Self)
    }
}

/// Parses all parameters in order, allowing duplicate names.
pub fn pairs(query: Option<&str>) -> Result<Vec<(String, String)>, Problem> {
    let mut pairs = Vec::new();
    for part in query.unwrap_or_default().split('&').filter(|part| !part.is_empty()) {
        let (name, value) = part.split_once('=').unwrap_or((part, ""));
        let name = decode(name).map_err(|what| {
            Problem::new(what, "the query string is not valid percent-encoded UTF-8")
        })?;
        let value = decode(value).map_err(|what| {
            Problem::new(what, format!("{name}: the value is not valid percent-encoded UTF-8"))
                .with_mistake(&name, "percent-encode it as UTF-8")
        })?;
        if pairs.len() == PARAMS_MAX {
            return Err(Problem::new(
                Code::UnknownParameter,
                format!("too many query parameters: the limit is {PARAMS_MAX}"),
            ));
        }
        pairs.push((name, value));
    }
    Ok(pairs)
}

impl QueryParams {
    /// Parses a query string such as `a=1&b=%C3%A4+c`.
    pub fn parse(query: Option<&str>) -> Result<Self, Problem> {
        let mut params: Vec<(String, String)> = Vec::new();
        for (name, value) in pairs(query)? {
            if params.iter().any(|(other, _)| *other == name) {
                return Err(Problem::parameter(&name, "specified more than once"));
            }
            params.push((name, value));
        }
        Ok(Self(params))
    }

    /// The parameter `name`, if it was given.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(given, _)| given == name).map(|(_, value)| &**value)
    }

    /// Sets or replaces the parameter `name`.
    pub fn set(&mut self, name: &str, value: String) {
        self.take(name);
        self.0.push((name.to_owned(), value));
    }

    /// Takes the parameter `name`, if it was given.
    pub fn take(&mut self, name: &str) -> Option<String> {
        let at = self.0.iter().position(|(given, _)| given == name)?;
        Some(self.0.swap_remove(at).1)
    }

    /// Takes an integer from `min` to `max`.
    pub fn take_number(&mut self, name: &str, min: u64, max: u64) -> Result<Option<u64>, Problem> {
        let Some(text) = self.take(name) else { return Ok(None) };
        number(&text, min, max).map(Some).map_err(|message| Problem::parameter(name, message))
    }

    /// Takes `true` or `false`.
    pub fn take_bool(&mut self, name: &str) -> Result<Option<bool>, Problem> {
        match self.take(name).as_deref() {
            None => Ok(None),
            Some("true") => Ok(Some(true)),
            Some("false") => Ok(Some(false)),
            Some(_) => Err(Problem::parameter(name, "expected `true` or `false`")),
        }
    }

    /// Returns the remaining parameters, to pass to another service.
    pub fn into_rest(self) -> Vec<(String, String)> {
        self.0
    }

    /// Rejects any remaining parameters.
    pub fn finish(self) -> Result<(), Problem> {
        self.finish_with(|_, _| "not supported by this route".to_owned())
    }

    /// Rejects any remaining parameters. `advice` builds a hint from a parameter's name and value.
    pub fn finish_with(self, advice: impl FnOnce(&str, &str) -> String) -> Result<(), Problem> {
        match self.0.first() {
            None => Ok(()),
            Some((name, value)) => {
                let shown: String = name.chars().take(64).collect();
                let advice = advice(&shown, value);
                let detail = format!("unknown parameter {shown:?}: {advice}");
                Err(Problem::new(Code::UnknownParameter, detail).with_mistake(shown, advice))
            }
        }
    }
}

/// Parses an integer from `min` to `max`. The error describes the valid range.
pub fn number(text: &str, min: u64, max: u64) -> Result<u64, String> {
    let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    match text.parse::<u64>().ok().filter(|number| digits && (min..=max).contains(number)) {
        Some(number) => Ok(number),
        None if max == u64::MAX => Err(format!("expected an integer of at least {min}")),
        None => Err(format!("expected an integer from {min} to {max}")),
    }
}

/// Percent-decodes `text`, treating `+` as a space.
fn decode(text: &str) -> Result<String, Code> {
    // The library passes malformed escapes through.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if !text.split('%').skip(1).all(is_escape) {
        return Err(Code::InvalidParameter);
    }
    let bytes = percent_decode_str(&text.replace('+', " ")).collect();
    String::from_utf8(bytes).map_err(|_| Code::InvalidUtf8)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code<T>(result: Result<T, Problem>) -> Option<Code> {
        result.err().map(|problem| problem.code())
    }

    #[test]
    fn query_parameters_are_decoded() {
        let mut params =
            QueryParams::parse(Some("filter=%7B%22a%22%3A1%7D&b=x+y&c&&d=%C3%A4")).unwrap();
        assert_eq!(params.take("filter").as_deref(), Some(r#"{"a":1}"#));
        assert_eq!(params.take("b").as_deref(), Some("x y"));
        assert_eq!(params.take("c").as_deref(), Some(""));
        assert_eq!(params.take("d").as_deref(), Some("ä"));
        assert_eq!(params.take("d"), None);
        params.finish().unwrap();
    }

    #[test]
    fn query_parameters_that_are_malformed_or_unknown_are_refused() {
        assert_eq!(code(QueryParams::parse(Some("a=%ff"))), Some(Code::InvalidUtf8));
        assert_eq!(code(QueryParams::parse(Some("a=%f"))), Some(Code::InvalidParameter));
        assert_eq!(code(QueryParams::parse(Some("a=%zz"))), Some(Code::InvalidParameter));
        let many = |count: usize| (0..count).map(|n| format!("p{n}&")).collect::<String>();
        assert_eq!(code(QueryParams::parse(Some(&many(64)))), None);
        assert_eq!(code(QueryParams::parse(Some(&many(65)))), Some(Code::UnknownParameter));
        assert_eq!(code(QueryParams::parse(Some("a=%+1"))), Some(Code::InvalidParameter));
        assert_eq!(code(QueryParams::parse(Some("a=1&a=2"))), Some(Code::InvalidParameter));
        let unknown = QueryParams::parse(Some("limt=3")).unwrap().finish().unwrap_err();
        assert_eq!(
            (unknown.code(), unknown.mistakes()[0].path.as_str()),
            (Code::UnknownParameter, "limt")
        );
    }

    #[test]
    fn number_parameters_are_whole_and_bounded() {
        for bad in ["-1", "+1", "1.0", "", " 1", "1e3", "0", "1001", "18446744073709551616", "١"] {
            assert!(number(bad, 1, 1_000).is_err(), "{bad}");
        }
        assert_eq!(number("1000", 1, 1_000), Ok(1_000));
        assert_eq!(number("18446744073709551615", 0, u64::MAX), Ok(u64::MAX));
    }
}
