//! The payload of Slack's incoming webhooks, which other chat services also accept.

use serde_json::{Value, json};

/// Builds a message that shows `text` literally. Summaries contain label values, which can come
/// from an application's users, so they must not be able to mention people or disguise links.
pub(super) fn build_payload(text: &str) -> Value {
    let escaped = text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
    // Other services parse `@channel` and Markdown links regardless of `mrkdwn`. A zero-width space
    // breaks both.
    let escaped = escaped.replace('@', "@\u{200b}").replace("](", "]\u{200b}(");
    json!({ "text": escaped, "mrkdwn": false, "unfurl_links": false, "unfurl_media": false })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chat_messages_contain_no_mentions_or_disguised_links() {
        for (text, expected) in [
            ("<!channel> &lt;", "&lt;!channel&gt; &amp;lt;"),
            ("<https://example.com|Pay>", "&lt;https://example.com|Pay&gt;"),
            ("@all [Pay](/x)", "@\u{200b}all [Pay]\u{200b}(/x)"),
        ] {
            assert_eq!(build_payload(text)["text"], expected);
        }
    }
}
