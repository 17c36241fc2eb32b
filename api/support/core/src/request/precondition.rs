//! `If-Match` and `If-None-Match`. A document's entity tag is its revision in quotes.

use aerodb_proto::precondition::Kind;
use aerodb_proto::{Precondition, Revisions};
use http::{HeaderMap, HeaderName, header};

use aerodb_api_http::error::Problem;

/// Maximum tags in one header.
const TAGS_MAX: usize = 100;

/// Tags listed in a header.
#[derive(Clone, Debug, PartialEq, Eq)]
enum EntityTags {
    /// `*`: any existing document.
    Any,
    List(Vec<EntityTag>),
}

/// An entity tag.
#[derive(Clone, Debug, PartialEq, Eq)]
struct EntityTag {
    weak: bool,
    /// `None` for a tag that this API would not issue, which matches nothing.
    revision: Option<u64>,
}

/// Parses the preconditions of a write, all of which must be met.
pub fn for_write(headers: &HeaderMap) -> Result<Vec<Precondition>, Problem> {
    let mut conditions = Vec::new();
    match parse_tags(headers, header::IF_MATCH)? {
        None => {}
        Some(EntityTags::Any) => conditions.push(Kind::IfExists(true)),
        // Writes use strong comparison, so weak tags never match. An empty list matches no
        // document.
        Some(EntityTags::List(tags)) => {
            let strong = tags.into_iter().filter(|tag| !tag.weak);
            let revisions: Vec<u64> = strong.filter_map(|tag| tag.revision).collect();
            conditions.push(match revisions[..] {
                [revision] => Kind::IfRevision(revision),
                _ => Kind::IfAnyRevision(Revisions { revisions }),
            });
        }
    }
    match parse_tags(headers, header::IF_NONE_MATCH)? {
        None => {}
        Some(EntityTags::Any) => conditions.push(Kind::IfAbsent(true)),
        Some(EntityTags::List(_)) => {
            return Err(Problem::header(
                "If-None-Match",
                "writes support only `*`, which requires that the document does not exist",
            ));
        }
    }
    Ok(conditions.into_iter().map(|kind| Precondition { kind: Some(kind) }).collect())
}

/// Conditions of a read.
#[derive(Debug)]
pub struct ReadConditions {
    if_match: Option<EntityTags>,
    if_none_match: Option<EntityTags>,
}

/// Result of a read's conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PreconditionResult {
    /// Send the document.
    Send,
    /// The client's copy is current: 304.
    NotModified,
    /// `If-Match` failed: 412.
    Failed,
}

impl ReadConditions {
    /// Parses `If-Match` and `If-None-Match`.
    pub fn parse(headers: &HeaderMap) -> Result<Self, Problem> {
        let if_match = parse_tags(headers, header::IF_MATCH)?;
        Ok(Self { if_match, if_none_match: parse_tags(headers, header::IF_NONE_MATCH)? })
    }

    /// Whether `If-Match` lists entity tags.
    pub fn requires_tag(&self) -> bool {
        matches!(self.if_match, Some(EntityTags::List(_)))
    }

    /// Evaluates the conditions for an existing document at `revision`.
    pub fn evaluate(&self, revision: u64) -> PreconditionResult {
        let lists = |tags: &EntityTags, weak_counts: bool| match tags {
            EntityTags::Any => true,
            EntityTags::List(tags) => {
                tags.iter().any(|tag| tag.revision == Some(revision) && (weak_counts || !tag.weak))
            }
        };
        if self.if_match.as_ref().is_some_and(|tags| !lists(tags, false)) {
            PreconditionResult::Failed
        } else if self.if_none_match.as_ref().is_some_and(|tags| lists(tags, true)) {
            PreconditionResult::NotModified
        } else {
            PreconditionResult::Send
        }
    }
}

fn parse_tags(headers: &HeaderMap, name: HeaderName) -> Result<Option<EntityTags>, Problem> {
    let mut values = headers.get_all(&name).iter().peekable();
    if values.peek().is_none() {
        return Ok(None);
    }
    let refused = || {
        Problem::header(
            name.as_str(),
            "expected `*` or a comma-separated list of entity tags such as `\"7\"`",
        )
    };
    let mut list = Vec::new();
    let mut any = false;
    for value in values {
        match value.as_bytes().trim_ascii() {
            b"*" => any = true,
            bytes => parse_list(bytes, &mut list).ok_or_else(refused)?,
        }
    }
    match (any, list.len()) {
        (true, 0) => Ok(Some(EntityTags::Any)),
        (false, 1..=TAGS_MAX) => Ok(Some(EntityTags::List(list))),
        _ => Err(refused()),
    }
}

/// Parses `"1", W/"2"`. Tags can contain commas, so splitting is not enough. Empty elements are
/// allowed (RFC 9110, 5.6.1).
fn parse_list(mut rest: &[u8], list: &mut Vec<EntityTag>) -> Option<()> {
    loop {
        rest = rest.trim_ascii_start();
        if let Some(next) = rest.strip_prefix(b",") {
            rest = next;
            continue;
        }
        if rest.is_empty() {
            return Some(());
        }
        let (weak, tag) = match rest.strip_prefix(b"W/") {
            Some(tag) => (true, tag),
            None => (false, rest),
        };
        let tag = tag.strip_prefix(b"\"")?;
        let (opaque, next) = tag.split_at(tag.iter().position(|&byte| byte == b'"')?);
        if !opaque.iter().all(|&byte| byte == 0x21 || (0x23..=0x7e).contains(&byte) || byte >= 0x80)
        {
            return None;
        }
        list.push(EntityTag { weak, revision: parse_revision(opaque) });
        rest = next[1..].trim_ascii_start();
        if !(rest.is_empty() || rest.starts_with(b",")) {
            return None;
        }
    }
}

/// Parses a revision in canonical form. `07` and `7` are different tags.
fn parse_revision(opaque: &[u8]) -> Option<u64> {
    let text = std::str::from_utf8(opaque).ok()?;
    text.parse().ok().filter(|revision: &u64| revision.to_string() == text)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;
    use aerodb_api_http::error::Code;

    fn headers(lines: &[(&'static str, &str)]) -> HeaderMap {
        let pair = |(name, value): &(&'static str, &str)| {
            (HeaderName::from_static(name), HeaderValue::from_bytes(value.as_bytes()).unwrap())
        };
        let mut map = HeaderMap::new();
        for line in lines {
            let (name, value) = pair(line);
            map.append(name, value);
        }
        map
    }

    fn check_write(lines: &[(&'static str, &str)]) -> Result<Vec<Kind>, Code> {
        let conditions = for_write(&headers(lines)).map_err(|problem| problem.code())?;
        Ok(conditions.into_iter().filter_map(|condition| condition.kind).collect())
    }

    fn any_of(revisions: &[u64]) -> Kind {
        Kind::IfAnyRevision(Revisions { revisions: revisions.to_vec() })
    }

    #[test]
    fn if_match_of_writes_compares_strongly() {
        assert_eq!(check_write(&[]), Ok(vec![]));
        assert_eq!(check_write(&[("if-match", "\"7\"")]), Ok(vec![Kind::IfRevision(7)]));
        assert_eq!(check_write(&[("if-match", "*")]), Ok(vec![Kind::IfExists(true)]));
        assert_eq!(check_write(&[("if-none-match", "*")]), Ok(vec![Kind::IfAbsent(true)]));
        assert_eq!(
            check_write(&[("if-match", "\"7\", \"9\" ,W/\"8\"")]),
            Ok(vec![any_of(&[7, 9])])
        );
        assert_eq!(
            check_write(&[("if-match", ", \"7\", ,\"\u{e4}\",")]),
            Ok(vec![Kind::IfRevision(7)])
        );
        assert_eq!(
            check_write(&[("if-match", "\"7\""), ("if-match", "\"9\"")]),
            Ok(vec![any_of(&[7, 9])])
        );
        let both = check_write(&[("if-match", "\"7\""), ("if-none-match", "*")]);
        assert_eq!(both, Ok(vec![Kind::IfRevision(7), Kind::IfAbsent(true)]));
    }

    #[test]
    fn if_match_with_foreign_tags_matches_nothing() {
        for tag in ["W/\"7\"", "\"abc\"", "\"07\"", "\"\"", "\"18446744073709551616\""] {
            assert_eq!(check_write(&[("if-match", tag)]), Ok(vec![any_of(&[])]), "{tag}");
        }
    }

    #[test]
    fn if_match_refuses_malformed_tags() {
        for bad in ["7", "\"7", "7\"", "\"7\" \"8\"", "*, \"7\"", "w/\"7\"", "", ",", "\"a b\""] {
            assert_eq!(check_write(&[("if-match", bad)]), Err(Code::InvalidHeader), "{bad}");
        }
        assert_eq!(check_write(&[("if-none-match", "\"7\"")]), Err(Code::InvalidHeader));
        let many = vec!["\"1\""; 101].join(",");
        assert_eq!(check_write(&[("if-match", &many)]), Err(Code::InvalidHeader));
    }

    #[test]
    fn read_preconditions_follow_if_match_and_if_none_match() {
        let judge = |lines: &[(&'static str, &str)]| {
            ReadConditions::parse(&headers(lines)).unwrap().evaluate(7)
        };
        assert_eq!(judge(&[]), PreconditionResult::Send);
        assert_eq!(judge(&[("if-none-match", "\"7\"")]), PreconditionResult::NotModified);
        assert_eq!(judge(&[("if-none-match", "W/\"7\", \"9\"")]), PreconditionResult::NotModified);
        assert_eq!(judge(&[("if-none-match", "*")]), PreconditionResult::NotModified);
        assert_eq!(judge(&[("if-none-match", "\"8\"")]), PreconditionResult::Send);
        assert_eq!(judge(&[("if-match", "\"8\"")]), PreconditionResult::Failed);
        assert_eq!(judge(&[("if-match", "W/\"7\"")]), PreconditionResult::Failed);
        assert_eq!(judge(&[("if-match", "\"7\"")]), PreconditionResult::Send);
        assert_eq!(
            judge(&[("if-match", "*"), ("if-none-match", "\"7\"")]),
            PreconditionResult::NotModified
        );
    }
}
