//! One signed-in user: its session, its actions, and what their responses must contain.

use std::collections::BTreeMap;

use reqwest::Method;
use serde_json::{Value, json};

use super::UserFailureKind::{Incorrect, Unavailable};
use super::failure::RESPONSE_TIME_MAX;
use super::subscription::{RowSubscription, SubscriptionEvent};
use super::{UserFailure, send_user_request};
use crate::TestClient;

const COUNTERS: &str = "counters";
/// A session allows 300 refreshes per hour, so the user signs in again after this many.
const REFRESHES_MAX: u32 = 200;

/// Something that a user does, in one request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserAction {
    /// Raises the user's counter through `/rest/v1`.
    Write,
    /// Lists all counters, and must see only its own, with the last write.
    Read,
    /// Lists them with bounded staleness.
    ReadStale,
    /// Calls a function that lists them as the user.
    Invoke,
    /// Exchanges the refresh token.
    Refresh,
    /// Replaces the user's file.
    Upload,
    /// Signs a URL of the file.
    SignUrl,
    /// Downloads the file by that URL, without a token.
    Download,
    /// Waits until realtime has delivered every acknowledged write.
    Receive,
}

impl UserAction {
    /// Every action.
    pub const ALL: [Self; 9] = [
        Self::Write,
        Self::Read,
        Self::ReadStale,
        Self::Invoke,
        Self::Refresh,
        Self::Upload,
        Self::SignUrl,
        Self::Download,
        Self::Receive,
    ];
}

/// A signed-in user. Any action can follow any other, also after a failure.
#[derive(Default)]
pub struct AppUser {
    id: String,
    credentials: Value,
    access_token: String,
    refresh_token: String,
    /// Attempts to refresh the current session.
    refreshes: u32,
    /// The highest value that the user has sent for its counter.
    attempted: u64,
    /// The highest value that a write or a read has confirmed.
    confirmed: u64,
    /// Acknowledged values that realtime has not delivered yet, with their revisions.
    undelivered: BTreeMap<u64, u64>,
    signed_url: String,
    subscribed_tables: Vec<&'static str>,
    subscription: Option<RowSubscription>,
}

impl AppUser {
    /// Signs up the user `number`, and creates its counter and its file.
    pub async fn sign_up(node: &TestClient, number: usize) -> Result<Self, UserFailure> {
        let email = format!("user{number}@example.com");
        let mut user = Self {
            credentials: json!({ "email": email, "password": "correct horse" }),
            subscribed_tables: vec![COUNTERS],
            ..Self::default()
        };
        user.request_session(node, "/auth/v1/signup", user.credentials.clone()).await?;
        let insert = user.authorize(node).request(Method::POST, "/rest/v1/counters");
        send_user_request(insert.json(&json!({ "id": user.id, "value": 0 }))).await?;
        user.perform(UserAction::Upload, node).await?;
        user.perform(UserAction::SignUrl, node).await?;
        Ok(user)
    }

    /// The user's ID.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// The current access token.
    pub fn access_token(&self) -> &str {
        &self.access_token
    }

    /// A client of `node` that acts as this user.
    pub fn authorize(&self, node: &TestClient) -> TestClient {
        node.with_token(Some(&self.access_token))
    }

    /// Also subscribes to the updates of `table`, which are received but not verified.
    pub fn subscribe_to(&mut self, table: &'static str) {
        self.subscribed_tables.push(table);
        self.subscription = None;
    }

    /// Attempts `action` once, on the node of the client `node`.
    pub async fn perform(
        &mut self,
        action: UserAction,
        node: &TestClient,
    ) -> Result<(), UserFailure> {
        let client = &self.authorize(node);
        match action {
            UserAction::Write => self.write_counter(client).await,
            UserAction::Read => self.read_counter(client, "/rest/v1/counters").await,
            UserAction::ReadStale => {
                let path = "/api/counters?consistency=stale&max_staleness_ms=3000";
                let page = send_user_request(client.request(Method::GET, path)).await?.body;
                let mut rows = page["items"].as_array().into_iter().flatten();
                rows.try_for_each(|row| self.check_counter(row).map(drop))
            }
            UserAction::Invoke => {
                self.read_counter(client, "/functions/v1/relay/fetch/rest/v1/counters").await
            }
            UserAction::Refresh => self.refresh_session(client).await,
            UserAction::Upload => {
                let path = format!("/storage/v1/object/avatars/{}/a.json", self.id);
                let upload = client.request(Method::POST, &path).header("x-upsert", "true");
                let content = json!({ "id": self.id, "value": self.attempted });
                send_user_request(upload.json(&content)).await.map(drop)
            }
            UserAction::SignUrl => {
                let path = format!("/storage/v1/object/sign/avatars/{}/a.json", self.id);
                let request = client.request(Method::POST, &path);
                let signed = send_user_request(request.json(&json!({ "expiresIn": 3600 }))).await?;
                self.signed_url = format!("/storage/v1{}", read_string(&signed.body, "signedURL")?);
                Ok(())
            }
            UserAction::Download => {
                let download = client.with_token(None).request(Method::GET, &self.signed_url);
                self.check_counter(&send_user_request(download).await?.body).map(drop)
            }
            UserAction::Receive => {
                tokio::time::timeout(RESPONSE_TIME_MAX, self.receive_updates(client.url()))
                    .await
                    .map_err(|_| Unavailable.because("realtime did not deliver a write in time"))?
            }
        }
    }

    async fn refresh_session(&mut self, node: &TestClient) -> Result<(), UserFailure> {
        if self.refreshes < REFRESHES_MAX {
            self.refreshes += 1;
            let body = json!({ "refresh_token": self.refresh_token });
            self.request_session(node, "/auth/v1/token?grant_type=refresh_token", body).await
        } else {
            let body = self.credentials.clone();
            self.request_session(node, "/auth/v1/token?grant_type=password", body).await?;
            self.refreshes = 0;
            Ok(())
        }
    }

    async fn request_session(
        &mut self,
        node: &TestClient,
        path: &str,
        body: Value,
    ) -> Result<(), UserFailure> {
        let request = node.with_token(None).request(Method::POST, path).json(&body);
        let session = send_user_request(request).await?.body;
        self.id = read_string(&session["user"], "id")?;
        self.access_token = read_string(&session, "access_token")?;
        self.refresh_token = read_string(&session, "refresh_token")?;
        Ok(())
    }

    async fn write_counter(&mut self, client: &TestClient) -> Result<(), UserFailure> {
        self.attempted += 1;
        let value = self.attempted;
        // The lower bound exposes a lost write. The upper bound keeps a delayed request, whose
        // outcome was unknown, from undoing a later one.
        let path = format!(
            "/rest/v1/counters?id=eq.{}&value=gte.{}&value=lt.{value}",
            self.id, self.confirmed
        );
        let update = client.request(Method::PATCH, &path).header("prefer", "return=representation");
        let response = send_user_request(update.json(&json!({ "value": value }))).await?;
        self.confirm_counter(&response.body)?;
        let revision = response.revision().ok_or_else(|| Incorrect.because("no revision"))?;
        self.undelivered.insert(value, revision);
        Ok(())
    }

    async fn read_counter(&mut self, client: &TestClient, path: &str) -> Result<(), UserFailure> {
        let response = send_user_request(client.request(Method::GET, path)).await?;
        self.confirm_counter(&response.body)
    }

    /// Checks that `rows` is exactly the user's counter, and that it has not gone back.
    fn confirm_counter(&mut self, rows: &Value) -> Result<(), UserFailure> {
        let Some([row]) = rows.as_array().map(Vec::as_slice) else {
            return Err(Incorrect.because(format!("expected one counter, got {rows}")));
        };
        let value = self.check_counter(row)?;
        if value < self.confirmed {
            return Err(Incorrect.because(format!("{row} has lost the value {}", self.confirmed)));
        }
        self.confirmed = value;
        Ok(())
    }

    /// Returns the value of `row`, which this user must have written.
    fn check_counter(&self, row: &Value) -> Result<u64, UserFailure> {
        match row["value"].as_u64() {
            Some(value) if row["id"] == self.id && value <= self.attempted => Ok(value),
            _ => Err(Incorrect.because(format!("user {} did not write {row}", self.id))),
        }
    }

    /// Keeps the subscription only on success, so that the next attempt resumes on a new one.
    async fn receive_updates(&mut self, url: &str) -> Result<(), UserFailure> {
        let mut subscription = match self.subscription.take() {
            Some(open) if open.url == url => open,
            _ => {
                // Resume just before the oldest write that has not been delivered.
                let since = self.undelivered.values().next().map(|revision| revision - 1);
                RowSubscription::open(url, &self.access_token, &self.subscribed_tables, since)
                    .await?
            }
        };
        subscription.renew(&self.access_token).await?;
        // Waiting for the reply also tests the connection if no write is outstanding.
        let mut is_renewed = false;
        while !is_renewed || !self.undelivered.is_empty() {
            match subscription.next_event().await? {
                SubscriptionEvent::Renewed => is_renewed = true,
                SubscriptionEvent::Updated { table, row } if table == COUNTERS => {
                    let value = self.check_counter(&row)?;
                    if let Some((skipped, _)) = self.undelivered.range(..value).next() {
                        return Err(Incorrect.because(format!("{row} arrived before {skipped}")));
                    }
                    self.undelivered.remove(&value);
                }
                SubscriptionEvent::Updated { .. } => {}
            }
        }
        self.subscription = Some(subscription);
        Ok(())
    }
}

fn read_string(object: &Value, field: &str) -> Result<String, UserFailure> {
    let string = object[field].as_str().map(str::to_owned);
    string.ok_or_else(|| Incorrect.because(format!("no {field} in {object}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_writes_and_rows_of_other_users_are_incorrect() {
        let mut user = AppUser { id: "a".into(), confirmed: 2, attempted: 3, ..AppUser::default() };
        let row = |id: &str, value: u64| json!({ "id": id, "value": value });
        for rows in [
            json!([]),
            json!([row("a", 1)]),
            json!([row("a", 4)]),
            json!([row("b", 2)]),
            json!([row("a", 2), row("b", 2)]),
        ] {
            assert_eq!(user.confirm_counter(&rows).unwrap_err().kind, Incorrect, "{rows}");
        }
        user.confirm_counter(&json!([row("a", 3)])).unwrap();
        user.confirm_counter(&json!([row("a", 2)])).unwrap_err();
    }
}
