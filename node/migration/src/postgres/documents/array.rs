//! Arrays as PostgreSQL writes them: `{1,NULL,"a \"b\"",{2}}`.

/// What an array has, in its order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ArrayItem {
    Begin,
    End,
    Value(Option<String>),
}

/// The parts of a comma-separated array; `None` if the string is not an array.
pub(crate) fn array_items(text: &str) -> Option<Vec<ArrayItem>> {
    split_array(text, b',')
}

/// The same for an element type with any delimiter.
pub(super) fn split_array(text: &str, delimiter: u8) -> Option<Vec<ArrayItem>> {
    // `[0:1]={1,2}` begins at another position than 1, which JSON does not know.
    let text = if text.starts_with('[') { text.split_once('=')?.1 } else { text };
    let bytes = text.as_bytes();
    let (mut items, mut at, mut depth) = (Vec::new(), 0, 0_usize);
    loop {
        match bytes.get(at)? {
            b'{' => {
                items.push(ArrayItem::Begin);
                depth += 1;
                at += 1;
            }
            b'}' => {
                items.push(ArrayItem::End);
                depth = depth.checked_sub(1)?;
                at += 1;
                if depth == 0 {
                    return (at == bytes.len()).then_some(items);
                }
            }
            byte if *byte == delimiter || byte.is_ascii_whitespace() => at += 1,
            b'"' => {
                let mut value = Vec::new();
                at += 1;
                loop {
                    match bytes.get(at)? {
                        b'"' => break,
                        b'\\' => {
                            value.push(*bytes.get(at + 1)?);
                            at += 2;
                        }
                        other => {
                            value.push(*other);
                            at += 1;
                        }
                    }
                }
                at += 1;
                items.push(ArrayItem::Value(Some(String::from_utf8(value).ok()?)));
            }
            _ if depth == 0 => return None,
            _ => {
                let length = text[at..].find([char::from(delimiter), '}'])?;
                // PostgreSQL does not quote other whitespace, which is part of the value.
                let value = text[at..at + length].trim_ascii_end();
                let is_null = value.eq_ignore_ascii_case("null");
                items.push(ArrayItem::Value((!is_null).then(|| value.to_owned())));
                at += length;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arrays_are_read() {
        use ArrayItem::{Begin, End, Value};
        let value = |text: &str| Value(Some(text.to_owned()));
        assert_eq!(array_items("{}"), Some(vec![Begin, End]));
        assert_eq!(
            array_items(r#"[0:1]={{1,NULL},{"NULL","a,\"é\\ {}"}}"#),
            Some(vec![
                Begin,
                Begin,
                value("1"),
                Value(None),
                End,
                Begin,
                value("NULL"),
                value("a,\"é\\ {}"),
                End,
                End
            ])
        );
        for text in ["", "1", "{1", "{1}2", "{\"a}", "}"] {
            assert_eq!(array_items(text), None, "{text}");
        }
    }
}
