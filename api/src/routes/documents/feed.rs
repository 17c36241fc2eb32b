//! A subscription as it is sent: changes as lines or events, bookmarks, and signs of life.

use std::borrow::Cow;
use std::time::Duration;

use aerodb_engine::view::{ChangeKind, EventImages};
use bytes::Bytes;
use tokio::time::{Instant, timeout_at};

use aerodb_api_core::feed::{ChangeBatch, SubscribedChange, Subscription};
use aerodb_api_core::request::negotiate::MediaFormat;
use aerodb_api_http::budget::MemoryBudgets;
use aerodb_api_http::error::Problem;
use aerodb_api_http::response::events::{KEEP_ALIVE, event};

/// A change feed on its way to a client.
pub(super) struct ChangeStream {
    subscription: Subscription,
    style: FeedFormat,
    /// It stays open, and goes on with whatever happens next.
    follows: bool,
    /// After how much silence it says that it is still there.
    keep_alive: Duration,
    /// The last revision that the client was told it has everything of.
    bookmark: Option<u64>,
    /// Whether the client waits for the next one: changes were sent since, or there was none yet.
    owes_bookmark: bool,
    ended: bool,
}

/// How changes are shown.
#[derive(Clone, Copy, Debug)]
pub(super) struct FeedFormat {
    pub(super) form: MediaFormat,
    pub(super) images: EventImages,
}

impl ChangeStream {
    pub(super) fn new(
        subscription: Subscription,
        style: FeedFormat,
        follows: bool,
        keep_alive: Duration,
    ) -> Self {
        Self {
            subscription,
            style,
            follows,
            keep_alive,
            bookmark: None,
            owes_bookmark: true,
            ended: false,
        }
    }

    /// The first part.
    pub(super) async fn begin(&mut self, budgets: &MemoryBudgets) -> Result<Bytes, Problem> {
        let part = self.subscription.read_first(budgets).await?;
        Ok(part.map_or_else(String::new, |part| self.tell(&part)).into())
    }

    /// The next part; `None` at the end.
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        if self.ended { None } else { Some(self.part().await.into()) }
    }

    async fn part(&mut self) -> String {
        // Since the client has taken what came before.
        let silent_until = Instant::now() + self.keep_alive;
        loop {
            // Clients that read to the end may take the first bookmark for it, and no bookmark
            // stands between the changes of one revision.
            let may_interrupt = self.follows && !self.subscription.is_within_revision();
            let next = self.subscription.next();
            let next =
                if may_interrupt { timeout_at(silent_until, next).await } else { Ok(next.await) };
            match next {
                Ok(Ok(Some(part))) => {
                    let text = self.tell(&part);
                    if !text.is_empty() {
                        return text;
                    }
                    // Nothing to say, but for how far it has come, if that was not said for long.
                    if part.resume_at.is_none() && Instant::now() >= silent_until {
                        return self.bookmark(part.revision, part.more);
                    }
                }
                // The node stops.
                Ok(Ok(None)) => {
                    self.ended = true;
                    let (revision, more) = self.subscription.progress();
                    return self.bookmark(revision, more);
                }
                Ok(Err(problem)) => return self.fail(&problem),
                Err(_) => {
                    // A sign-out does not wake the subscription of that user.
                    if let Err(problem) = self.subscription.confirm() {
                        return self.fail(&problem);
                    }
                    let (revision, more) = self.subscription.progress();
                    let is_known = self.bookmark == Some(revision)
                        && self.style.form == MediaFormat::EventStream;
                    return if is_known {
                        KEEP_ALIVE.to_owned()
                    } else {
                        self.bookmark(revision, more)
                    };
                }
            }
        }
    }

    /// A part as text, with a bookmark where the client has everything for now.
    fn tell(&mut self, part: &ChangeBatch) -> String {
        self.ended = part.last;
        self.owes_bookmark |= !part.changes.is_empty();
        let mut out = render(self.style, &part.changes, part.revision);
        if part.last || (!part.more && self.owes_bookmark) {
            out.push_str(&self.bookmark(part.revision, part.more));
        }
        out
    }

    fn fail(&mut self, problem: &Problem) -> String {
        self.ended = true;
        if let Some(cause) = problem.cause() {
            tracing::warn!(
                code = problem.code().name(),
                cause,
                "change feed terminated by an error"
            );
        }
        let mut data = problem.to_json(None);
        data["type"] = "error".into();
        frame(self.style.form, "error", None, &data.to_string())
    }

    fn bookmark(&mut self, revision: u64, more: bool) -> String {
        (self.bookmark, self.owes_bookmark) = (Some(revision), false);
        let data = format!(r#"{{"type":"bookmark","revision":{revision},"more":{more}}}"#);
        frame(self.style.form, "bookmark", Some(revision), &data)
    }
}

/// The changes as text. The last one of a revision names it as the event's id: a client that
/// reconnects from there has all of that revision, and one that was cut off in the middle of it
/// gets it again as a whole. Revisions after `complete_to` continue in the next part.
fn render(style: FeedFormat, changes: &[SubscribedChange], complete_to: u64) -> String {
    let mut out = String::new();
    for (position, told) in changes.iter().enumerate() {
        let revision = told.change.revision;
        let complete = revision <= complete_to
            && changes.get(position + 1).is_none_or(|next| next.change.revision != revision);
        out.push_str(&frame(
            style.form,
            "change",
            complete.then_some(revision),
            &line(told, style.images),
        ));
    }
    out
}

fn frame(form: MediaFormat, name: &str, id: Option<u64>, data: &str) -> String {
    let mut out = String::with_capacity(data.len() + 48);
    match form {
        MediaFormat::EventStream => event(&mut out, name, id, data),
        _ => {
            out.push_str(data);
            out.push('\n');
        }
    }
    out
}

fn line(SubscribedChange { change, matches }: &SubscribedChange, images: EventImages) -> String {
    let kind = match change.kind {
        ChangeKind::Insert => "insert",
        ChangeKind::Update => "update",
        ChangeKind::Delete => "delete",
    };
    let (revision, position, id) =
        (change.revision, change.position, serde_json::Value::from(change.id.as_str()));
    let mut line =
        format!(r#"{{"revision":{revision},"position":{position},"type":"{kind}","id":{id}"#);
    let mut image = |name: &str, body: &Option<Bytes>| {
        line.push_str(name);
        // Stored documents are canonical JSON: UTF-8, and without line breaks.
        line.push_str(
            &body.as_ref().map_or(Cow::Borrowed("null"), |body| String::from_utf8_lossy(body)),
        );
    };
    if images != EventImages::None {
        image(r#","document":"#, &change.after);
    }
    if images == EventImages::Both {
        image(r#","previous":"#, &change.before);
    }
    if let Some(matches) = matches {
        line.push_str(&format!(r#","matches":{matches}"#));
    }
    line.push('}');
    line
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use aerodb_engine::view::FeedEvent;

    use super::*;

    const BOTH: FeedFormat = FeedFormat { form: MediaFormat::NdJson, images: EventImages::Both };

    fn change(
        revision: u64,
        position: u32,
        kind: ChangeKind,
        images: (Option<&str>, Option<&str>),
    ) -> SubscribedChange {
        let bytes = |text: Option<&str>| text.map(|text| Bytes::copy_from_slice(text.as_bytes()));
        let (after, before) = (bytes(images.0), bytes(images.1));
        let change = FeedEvent { revision, position, kind, id: "a\"b".into(), after, before };
        SubscribedChange { change: Arc::new(change), matches: None }
    }

    #[test]
    fn change_feed_writes_a_change_per_line() {
        let changes = [
            change(7, 0, ChangeKind::Insert, (Some(r#"{"n":1}"#), None)),
            change(9, 0, ChangeKind::Delete, (None, Some(r#"{"n":1}"#))),
        ];
        let expected = concat!(
            r#"{"revision":7,"position":0,"type":"insert","id":"a\"b","document":{"n":1},"previous":null}"#,
            "\n",
            r#"{"revision":9,"position":0,"type":"delete","id":"a\"b","document":null,"previous":{"n":1}}"#,
            "\n",
        );
        assert_eq!(render(BOTH, &changes, 9), expected);
    }

    #[test]
    fn change_feed_omits_images_that_are_not_requested() {
        let check = |images: EventImages, expected: &str| {
            let both = (Some(r#"{"n":2}"#), Some(r#"{"n":1}"#));
            let told =
                SubscribedChange { matches: Some(false), ..change(7, 0, ChangeKind::Update, both) };
            let begin = r#"{"revision":7,"position":0,"type":"update","id":"a\"b""#;
            assert_eq!(line(&told, images), format!(r#"{begin}{expected},"matches":false}}"#));
        };
        check(EventImages::Both, r#","document":{"n":2},"previous":{"n":1}"#);
        check(EventImages::After, r#","document":{"n":2}"#);
        check(EventImages::None, "");
    }

    #[test]
    fn change_feed_ids_are_only_at_the_end_of_a_revision() {
        let both = (Some("{}"), Some("{}"));
        let changes = [
            change(7, 0, ChangeKind::Update, both),
            change(7, 1, ChangeKind::Update, both),
            change(8, 0, ChangeKind::Update, both),
        ];
        let text = render(FeedFormat { form: MediaFormat::EventStream, ..BOTH }, &changes, 8);
        let ids: Vec<_> = text
            .split_terminator("\n\n")
            .map(|event| event.lines().find(|line| line.starts_with("id:")))
            .collect();
        assert_eq!(ids, [None, Some("id: 7"), Some("id: 8")]);
    }
}
