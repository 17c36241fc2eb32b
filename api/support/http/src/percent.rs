//! The characters that percent encoding escapes in URLs.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC};

/// All but the unreserved characters of RFC 3986, for a path segment or a query parameter.
pub const COMPONENT_ESCAPES: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[cfg(test)]
mod tests {
    use percent_encoding::utf8_percent_encode;

    use super::*;

    #[test]
    fn url_components_keep_only_unreserved_characters() {
        let encoded = utf8_percent_encode("a-b_c.1~/ ä?+%&=", COMPONENT_ESCAPES);
        assert_eq!(encoded.to_string(), "a-b_c.1~%2F%20%C3%A4%3F%2B%25%26%3D");
    }
}
