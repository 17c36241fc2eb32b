//! Users of Supabase, with their accounts at other services.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader, BufWriter, Seek, SeekFrom, Write};

use serde_json::{Map, Value};

use crate::postgres::documents::date_time;
use crate::postgres::table_reader::{NamedRow, TableReader};
use crate::providers::describe_providers;
use crate::{NoteCause, NoteKind, PlanNote, SourceError, SourceIdentity, SourceUser};

/// Identities that are the user's own address or number, and no account elsewhere.
const OWN_PROVIDERS: [&str; 2] = ["email", "phone"];

/// The last time of RFC 3339, for users who are banned for ever.
const LAST_TIME: &str = "9999-12-31T23:59:59Z";

/// How many users can sign in, and which roles they have beside `authenticated`. Those that were
/// deleted are noted.
pub(crate) fn count_users(
    mut users: TableReader<'_>,
    notes: &mut Vec<PlanNote>,
) -> Result<(Option<u64>, BTreeSet<String>), SourceError> {
    let mut roles = BTreeSet::new();
    if !users.is_there() {
        return Ok((None, roles));
    }
    let (mut count, mut deleted) = (0, 0);
    while let Some(read) =
        users.next_named(|row| Ok((row.get("deleted_at").is_some(), row.text("role"))))
    {
        let (is_deleted, role) = read?;
        if is_deleted {
            deleted += 1;
            continue;
        }
        count += 1;
        roles.extend(role.filter(|role| !role.is_empty() && role != "authenticated"));
    }
    if deleted > 0 {
        notes.push(PlanNote {
            kind: NoteKind::Missing,
            cause: NoteCause::Other,
            subject: "deleted users".into(),
            place: String::new(),
            text: format!("{deleted} soft-deleted users are not migrated"),
            advice: String::new(),
        });
    }
    Ok((Some(count), roles))
}

/// Reports the sign-in methods that need attention: OAuth providers and MFA. Unreadable identities
/// are reported when the users are migrated.
pub(crate) fn describe_sign_in(
    mut identities: TableReader<'_>,
    mut factors: TableReader<'_>,
) -> Vec<PlanNote> {
    let mut providers: BTreeMap<String, u64> = BTreeMap::new();
    while let Some(provider) = identities.next_named(|row| Ok(row.text("provider"))) {
        if let Ok(Some(provider)) = provider
            && !OWN_PROVIDERS.contains(&provider.as_str())
        {
            *providers.entry(provider).or_default() += 1;
        }
    }
    let mut notes = Vec::from_iter(describe_providers(&providers));
    let mut verified = 0_u64;
    while let Some(read) = factors.next_named(|row| Ok(row.get("status") == Some("verified"))) {
        verified += u64::from(matches!(read, Ok(true)));
    }
    if verified > 0 {
        let text = format!("MFA factors ({verified}) are not migrated: a password alone signs in");
        let note = PlanNote::new(NoteKind::Missing, "MFA", text).because(NoteCause::WeakerSignIn);
        notes.push(note.advise("ask these users to enroll again"));
    }
    notes
}

/// Reads users together with their identities.
pub(crate) struct AccountReader<'p> {
    users: TableReader<'p>,
    identities: IdentityFile,
}

impl<'p> AccountReader<'p> {
    /// Reads all identities: they are in another order than the users.
    pub(crate) fn new(
        users: TableReader<'p>,
        identities: TableReader<'_>,
    ) -> Result<Self, SourceError> {
        Ok(Self { users, identities: IdentityFile::write(identities)? })
    }
}

impl Iterator for AccountReader<'_> {
    type Item = Result<SourceUser, SourceError>;

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            let identities = &mut self.identities;
            let read = self.users.next_named(|row| match row.get("deleted_at") {
                Some(_) => Ok(None),
                None => read_user(row, identities).map(Some),
            })?;
            if let Some(found) = read.transpose() {
                return Some(found);
            }
        }
    }
}

fn read_user(row: &NamedRow<'_>, identities: &mut IdentityFile) -> Result<SourceUser, SourceError> {
    let id = row.text("id").ok_or_else(|| SourceError::new("a user record has no ID"))?;
    // What the column was called until 2021. Later it also tells of phone numbers.
    let confirmed = ["email_confirmed_at", "confirmed_at"].into_iter().find(|name| row.has(name));
    let email_confirmed_at = confirmed.map_or(Ok(None), |column| time(row, column))?;
    let email = row.text("email");
    Ok(SourceUser {
        identities: identities.of_user(&id)?,
        id,
        email_confirmed_at: email_confirmed_at.filter(|_| email.is_some()),
        email,
        phone: row.text("phone"),
        phone_confirmed_at: time(row, "phone_confirmed_at")?,
        password_hash: row.text("encrypted_password"),
        role: row.text("role").filter(|role| role != "authenticated"),
        app_metadata: object(row, "raw_app_meta_data")?,
        user_metadata: object(row, "raw_user_meta_data")?,
        created_at: time(row, "created_at")?,
        banned_until: match row.get("banned_until") {
            Some("infinity") => Some(LAST_TIME.to_owned()),
            _ => time(row, "banned_until")?,
        },
        is_anonymous: matches!(row.get("is_anonymous"), Some("t" | "true")),
    })
}

/// A time in RFC 3339.
pub(crate) fn time(row: &NamedRow<'_>, column: &str) -> Result<Option<String>, SourceError> {
    let Some(text) = row.get(column) else { return Ok(None) };
    let mut time = Vec::new();
    date_time(text, &mut time)
        .map_err(|problem| SourceError::new(format!("column {column}, value {text}: {problem}")))?;
    String::from_utf8(time).map(Some).map_err(SourceError::new)
}

/// A JSON object; empty for null.
pub(crate) fn object(row: &NamedRow<'_>, column: &str) -> Result<Map<String, Value>, SourceError> {
    match row.get(column).map(serde_json::from_str::<Value>).transpose() {
        Ok(Some(Value::Object(members))) => Ok(members),
        Ok(_) => Ok(Map::new()),
        Err(error) => Err(SourceError::new(format!("column {column} is not valid JSON: {error}"))),
    }
}

/// The identities of all users in a temporary file. Only where they are is in memory.
struct IdentityFile {
    file: BufReader<File>,
    /// The user, and the position of the identity, in this order.
    positions: Vec<(u128, u64)>,
}

impl IdentityFile {
    fn write(mut identities: TableReader<'_>) -> Result<Self, SourceError> {
        let mut file = BufWriter::new(tempfile::tempfile().map_err(SourceError::new)?);
        let (mut positions, mut position) = (Vec::new(), 0);
        while let Some(read) = identities.next_named(read_identity) {
            let Some((user, identity)) = read? else { continue };
            let mut line = serde_json::to_vec(&identity).map_err(SourceError::new)?;
            line.push(b'\n');
            file.write_all(&line).map_err(SourceError::new)?;
            positions.push((user, position));
            position += line.len() as u64;
        }
        positions.sort_unstable();
        let file = file.into_inner().map_err(|error| SourceError::new(error.error()))?;
        Ok(Self { file: BufReader::new(file), positions })
    }

    fn of_user(&mut self, id: &str) -> Result<Vec<SourceIdentity>, SourceError> {
        let Ok(user) = uuid::Uuid::parse_str(id) else { return Ok(Vec::new()) };
        let first = self.positions.partition_point(|(other, _)| *other < user.as_u128());
        let own = self.positions[first..].iter().take_while(|(other, _)| *other == user.as_u128());
        let mut found = Vec::new();
        for (_, position) in own {
            self.file.seek(SeekFrom::Start(*position)).map_err(SourceError::new)?;
            let mut line = String::new();
            self.file.read_line(&mut line).map_err(SourceError::new)?;
            let (provider, subject, data) =
                serde_json::from_str(&line).map_err(SourceError::new)?;
            found.push(SourceIdentity { provider, subject, data });
        }
        Ok(found)
    }
}

/// The user's id, and the service with the id and data there.
type StoredIdentity = (u128, (String, String, Map<String, Value>));

/// An account at another service; `None` for the user's own address.
fn read_identity(row: &NamedRow<'_>) -> Result<Option<StoredIdentity>, SourceError> {
    let provider = row.text("provider").unwrap_or_default();
    if OWN_PROVIDERS.contains(&&provider[..]) {
        return Ok(None);
    }
    let user = row.get("user_id").and_then(|id| uuid::Uuid::parse_str(id).ok());
    let user = user.ok_or_else(|| SourceError::new("an identity record has no valid user ID"))?;
    // The id at the service was in the column `id` until 2023.
    let subject = row.text("provider_id").or_else(|| row.text("id")).unwrap_or_default();
    Ok(Some((user.as_u128(), (provider, subject, object(row, "identity_data")?))))
}
