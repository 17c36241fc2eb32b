//! People who can sign in, of all collections of users.

use rusqlite::types::ValueRef;
use serde_json::Map;

use super::auth_options::{admits_unverified, describe_auth_options, describe_identities};
use super::collections::{CollectionKind, ProjectCollection};
use super::database::{ProjectDatabase, quoted_name};
use super::documents::{text_of, time_of};
use super::rows::TableRows;
use super::rules::{SignInRule, UserRoles};
use crate::{NoteCause, NoteKind, PlanNote, RecordStream, SourceError, SourceIdentity, SourceUser};

/// Addresses that a note names at most.
const ADDRESSES_MAX: usize = 20;

/// Until when a user is banned who could not sign in.
const LAST_TIME: &str = "9999-12-31T23:59:59Z";

/// Who has an address: the first collection, and in it the first record.
const ADDRESSES: &str = "CREATE TEMP TABLE IF NOT EXISTS address_owner \
                         (email TEXT PRIMARY KEY, collection TEXT, id TEXT) WITHOUT ROWID";

/// Collections of users.
fn auth_collections(collections: &[ProjectCollection]) -> impl Iterator<Item = &ProjectCollection> {
    collections.iter().filter(|collection| collection.kind == CollectionKind::Auth)
}

/// How many users there are.
pub(super) fn count_users(
    database: &ProjectDatabase,
    collections: &[ProjectCollection],
) -> Result<u64, SourceError> {
    let counts = auth_collections(collections).map(|collection| {
        database.number(&format!("SELECT count(*) FROM {}", quoted_name(&collection.name)), [])
    });
    counts.sum()
}

/// Writes down who has which address, outside of the project's database.
fn note_addresses(
    database: &ProjectDatabase,
    collections: &[ProjectCollection],
) -> Result<(), SourceError> {
    let run = |sql: &str, params: &[&str]| {
        let done = database.connection.execute(sql, rusqlite::params_from_iter(params));
        done.map_err(|error| database.failed(&error))
    };
    run(ADDRESSES, &[])?;
    for collection in auth_collections(collections) {
        let sql = format!(
            "INSERT OR IGNORE INTO address_owner SELECT lower(trim(email)), ?1, id FROM {} \
             WHERE email != '' ORDER BY rowid",
            quoted_name(&collection.name)
        );
        run(&sql, &[collection.id.as_str()])?;
    }
    Ok(())
}

/// The users of all collections. One whose address another one has comes without it.
pub(super) fn users<'a>(
    database: &'a ProjectDatabase,
    collections: &'a [ProjectCollection],
    roles: &'a UserRoles,
    confirms_emails: bool,
) -> Result<RecordStream<'a, SourceUser>, SourceError> {
    note_addresses(database, collections)?;
    let tables = auth_collections(collections)
        .map(|one| of_collection(database, one, roles, confirms_emails && admits_unverified(one)));
    Ok(Box::new(tables.collect::<Result<Vec<_>, _>>()?.into_iter().flatten()))
}

fn of_collection<'a>(
    database: &'a ProjectDatabase,
    collection: &'a ProjectCollection,
    roles: &'a UserRoles,
    confirms_emails: bool,
) -> Result<TableRows<'a, SourceUser>, SourceError> {
    let table = quoted_name(&collection.name);
    let has = |column: &str| {
        let sql = "SELECT count(*) FROM pragma_table_info(?1) WHERE name = ?2";
        database.number(sql, [collection.name.as_str(), column]).map(|count| count > 0)
    };
    let hash = if has("passwordHash")? { "one.passwordHash" } else { "one.password" };
    let created = if has("created")? { "one.created" } else { "''" };
    let role = match roles.field(collection) {
        Some(field) => format!("one.{}", quoted_name(field)),
        None => "''".to_owned(),
    };
    let columns = format!(
        "one.id, one.email, one.verified, {hash}, {created}, {role}, EXISTS (SELECT 1 FROM \
         address_owner AS owner WHERE owner.email = lower(trim(one.email)) AND \
         owner.collection = {} AND owner.id = one.id), CASE WHEN {} THEN 1 ELSE 0 END",
        text_literal(&collection.id),
        SignInRule::of(collection).condition
    );
    let mut identities = identities(database, collection)?;
    let read = move |row: &rusqlite::Row<'_>| {
        let cell = |at: usize| row.get_ref(at).map_err(|error| database.failed(&error));
        let text = |at: usize| cell(at).map(text_of);
        let given = |text: String| (!text.is_empty()).then_some(text);
        let id = text(1)?;
        let created_at = time_of(&text(5)?);
        let has_address = matches!(cell(7)?, ValueRef::Integer(1));
        let email = given(text(2)?).filter(|_| has_address);
        let is_verified =
            (confirms_emails || matches!(cell(3)?, ValueRef::Integer(1))) && email.is_some();
        let could_sign_in = matches!(cell(8)?, ValueRef::Integer(1));
        // PocketBase does not say when.
        let confirmed = || created_at.clone().unwrap_or_else(|| "1970-01-01T00:00:00Z".to_owned());
        Ok(SourceUser {
            email_confirmed_at: is_verified.then(confirmed),
            password_hash: given(text(4)?).filter(|hash| hash.starts_with("$2")),
            role: roles.role(collection, &text(6)?),
            identities: identities.of(database, &id)?,
            banned_until: (!could_sign_in).then(|| LAST_TIME.to_owned()),
            created_at,
            email,
            id,
            ..SourceUser::default()
        })
    };
    TableRows::new(database, (&table, &columns), read)
}

fn text_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Accounts at other services.
struct UserIdentities<'a>(Option<rusqlite::Statement<'a>>);

fn identities<'a>(
    database: &'a ProjectDatabase,
    collection: &ProjectCollection,
) -> Result<UserIdentities<'a>, SourceError> {
    if !database.has_table("_externalAuths")? {
        return Ok(UserIdentities(None));
    }
    let is_new = database.number(
        "SELECT count(*) FROM pragma_table_info('_externalAuths') WHERE name = 'recordRef'",
        [],
    )? > 0;
    let (of_collection, of_record) =
        if is_new { ("collectionRef", "recordRef") } else { ("collectionId", "recordId") };
    let sql = format!(
        "SELECT provider, providerId FROM _externalAuths WHERE {of_collection} = {} \
         AND {of_record} = ?1 ORDER BY provider",
        text_literal(&collection.id)
    );
    let statement = database.connection.prepare(&sql).map_err(|error| database.failed(&error))?;
    Ok(UserIdentities(Some(statement)))
}

impl UserIdentities<'_> {
    fn of(
        &mut self,
        database: &ProjectDatabase,
        id: &str,
    ) -> Result<Vec<SourceIdentity>, SourceError> {
        let Some(statement) = &mut self.0 else { return Ok(Vec::new()) };
        let identity = |row: &rusqlite::Row<'_>| {
            Ok(SourceIdentity { provider: row.get(0)?, subject: row.get(1)?, data: Map::new() })
        };
        let found = statement.query_map([id], identity).and_then(Iterator::collect);
        found.map_err(|error| database.failed(&error))
    }
}

/// What an operator has to know about users.
pub(super) fn user_notes(
    database: &ProjectDatabase,
    collections: &[ProjectCollection],
    confirms_emails: bool,
) -> Result<Vec<PlanNote>, SourceError> {
    let mut notes = Vec::new();
    let mut note = |kind, subject: &str, text: String, advice: &str| {
        let (subject, advice) = (subject.to_owned(), advice.to_owned());
        notes.push(PlanNote {
            kind,
            cause: NoteCause::Other,
            subject: subject.into(),
            place: "data.db".to_owned(),
            text,
            advice,
        });
    };
    note_addresses(database, collections)?;
    let others = auth_collections(collections).map(|collection| {
        format!(
            "SELECT one.email AS email, {} AS name FROM {} AS one WHERE one.email != '' AND NOT \
             EXISTS (SELECT 1 FROM address_owner AS owner WHERE owner.email = \
             lower(trim(one.email)) AND owner.collection = {} AND owner.id = one.id)",
            text_literal(&collection.name),
            quoted_name(&collection.name),
            text_literal(&collection.id)
        )
    });
    let others: Vec<String> = others.collect();
    if !others.is_empty() {
        let others = others.join(" UNION ALL ");
        let count = database.number(&format!("SELECT count(*) FROM ({others})"), [])?;
        if count > 0 {
            let sql = format!(
                "SELECT email || ' in `' || name || '`' FROM ({others}) LIMIT {ADDRESSES_MAX}"
            );
            let names = database.connection.prepare(&sql).and_then(|mut statement| {
                let names = statement.query_map([], |row| row.get::<_, String>(0))?;
                names.collect::<rusqlite::Result<Vec<_>>>()
            });
            let names = names.map_err(|error| database.failed(&error))?.join(", ");
            let text = format!(
                "email addresses must be unique. These {count} users are migrated without one, \
                 because an older collection or record already uses it: {names}"
            );
            let advice = "assign them another email address, or use one account for both";
            note(NoteKind::Differs, "user email addresses", text, advice);
        }
    }
    for table in ["_superusers", "_admins"] {
        if !database.has_table(table)? {
            continue;
        }
        // 0.23 and later make one of their own for the installer.
        let sql =
            format!("SELECT count(*) FROM {table} WHERE email != '__pbinstaller@example.com'");
        let count = database.number(&sql, [])?;
        if count > 0 {
            let text = format!("{count} PocketBase superusers are not migrated as admins");
            let advice = "create admins with `aerodb admin create EMAIL`";
            note(NoteKind::Missing, "superusers", text, advice);
        }
    }
    for collection in auth_collections(collections) {
        let rule = SignInRule::of(collection);
        if let Some(text) = rule.remark {
            let is_open = rule.condition == "1";
            let advice = if is_open { "" } else { "to lift a ban, set `ban_duration` to \"none\"" };
            note(NoteKind::Differs, &format!("sign-in of `{}`", collection.name), text, advice);
        }
    }
    for collection in auth_collections(collections) {
        notes.extend(describe_auth_options(database, collection, confirms_emails)?);
    }
    notes.extend(describe_identities(database)?);
    Ok(notes)
}
