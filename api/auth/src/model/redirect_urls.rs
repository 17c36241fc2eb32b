//! `redirect_urls`: where a sign-in may end. That address receives the session, so it is read as
//! browsers read it.

use std::borrow::Cow;

use percent_encoding::{AsciiSet, utf8_percent_encode};
use url::Url;

/// Schemes whose addresses run or show what they hold, in place of opening an app.
const NEVER: [&str; 6] = ["javascript", "data", "vbscript", "blob", "file", "about"];

/// An address as a browser understands it. `None`: no sign-in can end there.
pub(crate) fn parse(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let is_web = matches!(url.scheme(), "http" | "https");
    let names_nobody = url.username().is_empty() && url.password().is_none();
    ((!is_web || names_nobody) && !NEVER.contains(&url.scheme())).then_some(url)
}

/// `url`, which was read from `text`, in the form that browsers are sent to.
pub(crate) fn written(text: &str, url: &Url) -> String {
    // Pages call their own address `http://localhost:5173`.
    let is_same = url.as_str().strip_suffix('/') == Some(text);
    if is_same { text.to_owned() } else { url.as_str().to_owned() }
}

/// Whether `url` lies at the address `site` or below it.
pub(crate) fn is_within(site: &str, url: &Url) -> bool {
    let Some(site) = parse(site).filter(|site| site.origin() == url.origin()) else { return false };
    let of_site = url.path().strip_prefix(site.path().trim_end_matches('/'));
    of_site.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether `url` is one that `allowed` stands for. On the web `*` stands for letters, digits and
/// `-` within a label of the host, for a port, or for a step of the path; `**` for several of them.
/// Behind an app's own scheme `**` stands for anything.
pub(crate) fn matches(allowed: &str, url: &Url) -> bool {
    let is_web = matches!(url.scheme(), "http" | "https");
    match allowed.split_once("://") {
        _ if allowed == "**" => is_web,
        Some((scheme, rest)) if is_web => {
            let scheme = scheme.to_ascii_lowercase();
            stands_for(&scheme, url.scheme(), |_| true, |_| true) && matches_web(rest, url)
        }
        _ if is_web => false,
        _ => {
            // The scheme has no capital letters in `url`.
            let (scheme, rest) = allowed.split_at(allowed.find(':').unwrap_or(0));
            let allowed = format!("{}{rest}", scheme.to_ascii_lowercase());
            !scheme.contains('*')
                && stands_for(&allowed, url.as_str(), |one| !"./?#:@".contains(one), |_| true)
        }
    }
}

/// Whether `url`, which has no path, is where a page may be that `allowed` stands for.
pub(crate) fn matches_origin(allowed: &str, url: &Url) -> bool {
    let of_path = |(scheme, rest): (&str, &str)| {
        rest.find(['/', '?', '#']).map(|end| format!("{scheme}://{}/**", &rest[..end]))
    };
    match allowed.split_once("://").and_then(of_path) {
        Some(anywhere) => matches(&anywhere, url),
        None => matches(allowed, url),
    }
}

fn matches_web(allowed: &str, url: &Url) -> bool {
    let allowed = allowed.split('#').next().unwrap_or_default();
    let (authority, path) = allowed.split_at(allowed.find(['/', '?']).unwrap_or(allowed.len()));
    // `https://app.example**` and `http://localhost:**` mean every path, too.
    let is_open = authority.ends_with("**") && path.is_empty();
    let path = if is_open { "/**" } else { path };
    let authority = match authority.strip_suffix("**") {
        Some(host) if host.ends_with(':') => &authority[..authority.len() - 1],
        Some(host) if is_open && !host.is_empty() => host,
        _ => authority,
    };
    let (host, port) = match authority.rsplit_once(':') {
        Some((host, port)) if !port.contains(']') => (host, Some(port)),
        _ => (authority, None),
    };
    let has_port = match port {
        Some("*") => true,
        Some(port) => port.parse().ok() == url.port_or_known_default(),
        None => url.port().is_none(),
    };
    let is_of_label = |one: char| one.is_ascii_alphanumeric() || one == '-';
    let has_host = url.host_str().is_some_and(|found| {
        stands_for(&in_ascii(host), found, is_of_label, |one| is_of_label(one) || one == '.')
    });
    has_port && has_host && matches_path(path, url)
}

fn matches_path(allowed: &str, url: &Url) -> bool {
    let path = match allowed.strip_prefix('/') {
        Some(_) => Cow::from(allowed),
        None => format!("/{allowed}").into(),
    };
    // Only characters outside ASCII are escaped.
    let path = utf8_percent_encode(&path, &AsciiSet::EMPTY).to_string();
    let is_of_step = |one| one != '/' && one != '?';
    match url.query() {
        // The query counts only where the pattern has one.
        Some(query) if path.contains('?') => {
            stands_for(&path, &format!("{}?{query}", url.path()), is_of_step, |_| true)
        }
        _ => stands_for(&path, url.path(), is_of_step, |_| true),
    }
}

/// Names of hosts as they are compared: in small letters, and others than ASCII in their code.
fn in_ascii(host: &str) -> String {
    let label = |label: &str| match label.is_ascii() {
        true => label.to_ascii_lowercase(),
        false => Url::parse(&format!("http://{label}/"))
            .ok()
            .and_then(|url| url.host_str().map(str::to_owned))
            .unwrap_or_else(|| label.to_owned()),
    };
    host.split('.').map(label).collect::<Vec<_>>().join(".")
}

/// Whether `pattern` stands for all of `text`. `*` stands for characters that `narrow` takes, `**`
/// for those that `wide` takes. Time grows with the product of both lengths.
fn stands_for(
    pattern: &str,
    text: &str,
    narrow: impl Fn(char) -> bool,
    wide: impl Fn(char) -> bool,
) -> bool {
    let text: Vec<char> = text.chars().collect();
    // For which beginnings of `text` the pattern up to here stands.
    let mut reached = vec![false; text.len() + 1];
    reached[0] = true;
    let mut rest = pattern.chars().peekable();
    while let Some(one) = rest.next() {
        if one == '*' {
            let is_wide = rest.next_if_eq(&'*').is_some();
            for at in 0..text.len() {
                let takes = if is_wide { wide(text[at]) } else { narrow(text[at]) };
                reached[at + 1] |= reached[at] && takes;
            }
        } else {
            for at in (0..text.len()).rev() {
                reached[at + 1] = reached[at] && text[at] == one;
            }
            reached[0] = false;
        }
    }
    reached[text.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_allowed(allowed: &str, text: &str) -> bool {
        parse(text).is_some_and(|url| matches(allowed, &url))
    }

    #[test]
    fn redirect_patterns_stand_for_what_browsers_open() {
        for (allowed, url, expected) in [
            ("https://*.app.example/back", "https://preview-7.app.example/back", true),
            ("https://*.app.example/back", "https://preview-7.app.example/back?next=1", true),
            ("https://*.app.example/back", r"https://evil%2Eexample\.app.example/back", false),
            ("https://*.app.example/back", r"https://evil.example\.app.example/back", false),
            ("https://*.app.example/back", "https://a.b.app.example/back", false),
            ("https://*.app.example/back", "https://app.example@evil.example/back", false),
            ("https://*.app.example/back", "https://x.app.example:8443/back", false),
            ("https://*.app.example/back", "http://x.app.example/back", false),
            ("https://**.app.example/**", "https://a.b.app.example/back", true),
            ("https://**.app.example/**", "https://evil.example/.app.example/back", false),
            ("https://*-team.example.app/**", "https://web-git-team.example.app/a/b?c", true),
            ("https://*-team.example.app/**", "https://a/-team.example.app/", false),
            ("http://localhost:*/**", "http://localhost:5173", true),
            ("http://localhost:*/**", "http://localhost/a", true),
            ("http://localhost:*/**", "http://localhost:1@evil.example/x", false),
            ("http://localhost:5173", "http://LOCALHOST:5173/", true),
            ("http://localhost:**", "http://localhost:9/a/b", true),
            ("http://[::1]:3000/**", "http://[::1]:3000/a", true),
            ("https://app.example**", "https://app.example/a", true),
            ("https://app.example**", "https://app.example.evil.example/a", false),
            ("https://app.example:443/a", "https://app.example/a", true),
            ("https://app.example/*/done", "https://app.example/7/done", true),
            ("https://app.example/*/done", "https://app.example/7/8/done", false),
            ("https://app.example/in/*", "https://app.example/in/../out", false),
            ("https://müller.example/zurück", "https://xn--mller-kva.example/zur%C3%BCck", true),
            ("https://app.example/?a=*", "https://app.example/?a=1", true),
            ("https://app.example/?a=*", "https://app.example/?b=1", false),
            ("myapp://**", "myapp://anything/at/all?a=b", true),
            ("MyApp://**", "myapp://anything", true),
            ("myapp://**", "otherapp://anything", false),
            ("com.example.app:/back", "com.example.app:/back", true),
            ("**", "https://anything.example", true),
            ("**", "javascript:alert(1)", false),
            ("javascript:**", "javascript:alert(1)", false),
        ] {
            assert_eq!(is_allowed(allowed, url), expected, "{allowed} {url}");
        }
    }

    #[test]
    fn origin_matches_a_pattern_whatever_its_path() {
        for (allowed, origin, expected) in [
            ("https://*.app.example/back", "https://shop.app.example", true),
            ("https://*.app.example/back", "https://app.example.evil.example", false),
            ("https://app.example?a=1", "https://app.example", true),
            ("https://app.example**", "https://app.example", true),
            ("https://app.example**", "https://app.example.evil.example", false),
            ("http://localhost:**", "http://localhost:9", true),
            ("http://localhost:5173", "http://localhost:5174", false),
            ("myapp://back/x", "https://back", false),
            ("**", "https://anything.example", true),
        ] {
            let url = parse(origin).unwrap();
            assert_eq!(matches_origin(allowed, &url), expected, "{allowed} {origin}");
        }
    }

    #[test]
    fn redirect_pattern_with_many_stars_is_matched_quickly() {
        let url = format!("https://x.example/{}", "a".repeat(8_000));
        assert!(!is_allowed(&format!("https://x.example/{}b", "**a".repeat(40)), &url));
    }
}
