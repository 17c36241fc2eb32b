//! Rows in the text format of PostgreSQL's `COPY`.

use aerodb_engine::sql::interpreter::SqlValue;

/// A page of rows.
#[derive(Default)]
pub(super) struct CopyText {
    pub(super) text: String,
    /// The NUL characters, which PostgreSQL cannot store. Each has become U+FFFD.
    pub(super) replaced_nuls: u64,
}

impl CopyText {
    pub(super) fn push_row<'v>(&mut self, row: impl Iterator<Item = &'v SqlValue>) {
        for (at, value) in row.enumerate() {
            self.text.extend((at > 0).then_some('\t'));
            if value.is_null() {
                self.text.push_str("\\N");
            } else {
                let text = self.spell_json(value).to_string();
                self.push_escaped(&text);
            }
        }
        self.text.push('\n');
    }

    /// `value`, with the JSON in it as text.
    fn spell_json(&mut self, value: &SqlValue) -> SqlValue {
        match value {
            SqlValue::Json(_) | SqlValue::JsonText(_) => {
                SqlValue::text(replace_nul_escapes(value.to_string(), &mut self.replaced_nuls))
            }
            SqlValue::Array(items) => {
                SqlValue::array(items.iter().map(|it| self.spell_json(it)).collect())
            }
            SqlValue::Row(row_type, fields) => {
                SqlValue::row(row_type, fields.iter().map(|it| self.spell_json(it)).collect())
            }
            other => other.clone(),
        }
    }

    fn push_escaped(&mut self, text: &str) {
        for character in text.chars() {
            match character {
                '\\' => self.text.push_str("\\\\"),
                '\n' => self.text.push_str("\\n"),
                '\r' => self.text.push_str("\\r"),
                '\t' => self.text.push_str("\\t"),
                '\0' => {
                    self.replaced_nuls += 1;
                    self.text.push('\u{fffd}');
                }
                other => self.text.push(other),
            }
        }
    }
}

/// Replaces the NUL characters in the strings of `json`, and adds them to `count`.
pub(super) fn replace_nul_escapes(json: String, count: &mut u64) -> String {
    const NUL: &str = "\\u0000";
    if !json.contains(NUL) {
        return json;
    }
    // After an escaped backslash, `u0000` is ordinary text.
    let parts = json.split("\\\\").map(|part| {
        *count += part.matches(NUL).count() as u64;
        part.replace(NUL, "\u{fffd}")
    });
    parts.collect::<Vec<_>>().join("\\\\")
}
