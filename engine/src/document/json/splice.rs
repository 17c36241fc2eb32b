//! Applies a merge patch without nested objects directly to a stored object. Members that the patch
//! does not name are copied without parsing.

use super::Value;
use super::stored::{FastPathMiss, MemberScanner, RawMember};
use super::write_string;

/// The maximum number of changes, because they are searched linearly.
const CHANGES_MAX: usize = 16;

/// Result of a patch on an object.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SpliceResult {
    /// The patch changes nothing.
    Same,
    /// The patched object as JSON, without the members before the offset `begin` of [`splice`].
    Changed(Vec<u8>),
}

/// Applies `changes` to the members of the stored object `bytes` after the offset `begin`, with the
/// same result as [`merge`](crate::document::patch::merge). `begin` is 0 or the end of a member.
///
/// `None` if values must be parsed: there are many changes, some are objects, or the stored text is
/// not in the usual form.
pub(crate) fn splice(
    bytes: &[u8],
    begin: usize,
    changes: &[(String, Value)],
) -> Option<SpliceResult> {
    if changes.len() > CHANGES_MAX
        || changes.iter().any(|(_, value)| matches!(value, Value::Object(_)))
    {
        return None;
    }
    merge_members(bytes, begin, changes).ok()
}

fn merge_members(
    bytes: &[u8],
    begin: usize,
    changes: &[(String, Value)],
) -> Result<SpliceResult, FastPathMiss> {
    let mut scanner = MemberScanner::new(bytes, begin)?;
    let mut out = Vec::with_capacity(bytes.len() + 64);
    let (mut is_applied, mut changed) = ([false; CHANGES_MAX], false);
    out.push(b'{');
    while let Some(RawMember { name, value, text }) = scanner.member()? {
        let position = changes.iter().position(|(member, _)| member.as_bytes() == name);
        let Some((position, change)) =
            position.and_then(|position| Some((position, &changes.get(position)?.1)))
        else {
            append_member(&mut out, |out| out.extend_from_slice(text));
            continue;
        };
        is_applied[position] = true;
        if change.is_null() {
            // A null in the patch removes the member, even if its value is null.
            changed = true;
            continue;
        }
        append_member(&mut out, |out| {
            out.extend_from_slice(&text[..text.len() - value.len()]);
            let begin = out.len();
            change.write(out);
            changed |= out[begin..] != *value;
        });
    }
    for ((name, change), _) in changes
        .iter()
        .zip(is_applied)
        .filter(|((_, change), is_applied)| !is_applied && !change.is_null())
    {
        changed = true;
        append_member(&mut out, |out| {
            write_string(name, out);
            out.push(b':');
            change.write(out);
        });
    }
    out.push(b'}');
    Ok(if changed { SpliceResult::Changed(out) } else { SpliceResult::Same })
}

/// Appends a member.
fn append_member(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    if out.len() > 1 {
        out.push(b',');
    }
    write(out);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::document::json::tests::{value, value_of};
    use crate::document::patch::merge;

    fn by_values(object: &Value, changes: &[(String, Value)]) -> SpliceResult {
        let mut after = object.clone();
        merge(&mut after, &Value::Object(changes.to_vec()));
        let (before, after) = (object.to_bytes(), after.to_bytes());
        if after == before { SpliceResult::Same } else { SpliceResult::Changed(after) }
    }

    #[track_caller]
    fn check(object: &Value, changes: &Value) -> bool {
        let changes = changes.as_object().expect("a patch of an object");
        let spliced = splice(&object.to_bytes(), 0, changes);
        if let Some(spliced) = &spliced {
            assert_eq!(*spliced, by_values(object, changes), "{object}");
        }
        spliced.is_some()
    }

    #[test]
    fn splice_replaces_removes_and_adds_members() {
        for object in ["{}", r#"{"a":1}"#, r#"{"a":[1,{"b":2}],"b":"x,\"}","c":null,"d":0.0}"#] {
            for changes in [
                "{}",
                r#"{"a":1}"#,
                r#"{"d":-0.0}"#,
                r#"{"a":1.0,"e":[{"f":null}]}"#,
                r#"{"a":null,"c":null,"d":-0.0,"z":null}"#,
            ] {
                assert!(check(&value(object), &value(changes)), "{object} {changes}");
            }
        }
        assert!(!check(&value("{}"), &value(r#"{"a":{}}"#)), "objects are merged, not replaced");
        assert!(!check(&value(r#"{"a\n":1}"#), &value(r#"{"a\n":2}"#)), "an escaped name");
        let many = Value::Object((0..=CHANGES_MAX).map(|n| (n.to_string(), Value::Null)).collect());
        assert!(!check(&value("{}"), &many));
    }

    #[test]
    fn splice_leaves_out_the_document_head() {
        let changes = [("a".to_owned(), Value::Int(2))];
        let found = splice(br#"{"id":"x","a":1,"b":2}"#, r#"{"id":"x""#.len(), &changes);
        assert_eq!(found, Some(SpliceResult::Changed(br#"{"a":2,"b":2}"#.to_vec())));
        assert_eq!(splice(br#"{"id":"x"}"#, r#"{"id":"x""#.len(), &[]), Some(SpliceResult::Same));
    }

    proptest! {
        #[test]
        fn splice_equals_merging_values(object in members(), changes in members()) {
            check(&object, &changes);
        }
    }

    /// A small object with few possible names, so that names often coincide.
    fn members() -> impl Strategy<Value = Value> {
        let names = proptest::sample::subsequence(vec!["a", "b", "c", "d", "ä", "a\""], 0..6)
            .prop_shuffle();
        (names, proptest::collection::vec(value_of(2), 6)).prop_map(|(names, values)| {
            Value::Object(names.into_iter().map(str::to_owned).zip(values).collect())
        })
    }
}
