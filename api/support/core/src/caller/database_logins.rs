//! Database logins: the user names under which API keys open PostgreSQL connections. The key is
//! the password. A login is valid as long as its key is.

use aerodb_engine::StateView;
use aerodb_engine::prepare::SystemCollection;
use aerodb_engine::view::api_key_id;
use aerodb_proto as proto;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::access::TypedCollection;
use aerodb_api_http::error::Problem;

/// Logins by user name.
pub const DATABASE_LOGINS: SystemCollection =
    SystemCollection { name: "_database_logins", indexes: &[], history_seconds: 0 };

/// PostgreSQL's default, which is also the least that some drivers accept.
const SCRAM_ITERATIONS: usize = 4_096;
const SALT_BYTES: usize = 16;
/// The start of a verifier in PostgreSQL's format.
const SCRAM_PREFIX: &str = "SCRAM-SHA-256$";
/// PostgreSQL's limit for identifiers.
const USER_BYTES_MAX: usize = 63;
/// Supabase's internal roles that cannot use an app's tables without a grant.
const RESTRICTED_ROLES: [&str; 7] = [
    "authenticator",
    "dashboard_user",
    "supabase_auth_admin",
    "supabase_functions_admin",
    "supabase_realtime_admin",
    "supabase_replication_admin",
    "supabase_storage_admin",
];

/// A stored login.
#[derive(Clone, Serialize, Deserialize)]
pub struct DatabaseLogin {
    /// The ID of its API key.
    pub key_id: String,
    /// Whether that is a read-only key instead of a service key.
    pub is_read_only: bool,
    /// Verifies the password.
    pub verifier: ScramVerifier,
    /// The revision of the document.
    #[serde(rename = "_revision", default, skip_serializing)]
    pub revision: u64,
}

impl DatabaseLogin {
    /// A login with the service key `key` as its password.
    pub fn new(user: &str, key: &str) -> Self {
        let verifier = ScramVerifier::new(user, key);
        Self { key_id: api_key_id(key), is_read_only: false, verifier, revision: 0 }
    }

    /// The login of `user`, whose key may have expired.
    pub fn find(view: &StateView, user: &str) -> Result<Option<Self>, Problem> {
        if Self::is_valid_user(user) { DATABASE_LOGINS.get(view, user) } else { Ok(None) }
    }

    /// Whether `user` can name a login. Such a name needs no escaping in a connection string.
    pub fn is_valid_user(user: &str) -> bool {
        user.len() <= USER_BYTES_MAX
            && user.starts_with(|first: char| first.is_ascii_alphabetic())
            && user.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-.".contains(&byte))
    }

    /// Whether `user` names a SQL role with fewer rights than this login has. In PostgreSQL, that
    /// role's privileges and policies would restrict the connection.
    pub fn exceeds_role(&self, view: &StateView, user: &str) -> bool {
        let catalog = view.sql_schema().catalog();
        match user {
            "postgres" | "service_role" | "supabase_admin" => false,
            "supabase_read_only_user" => !self.is_read_only,
            _ => {
                RESTRICTED_ROLES.contains(&user)
                    || catalog.is_client_role(user)
                    || catalog.created_roles.contains(user)
            }
        }
    }

    /// The caller as recorded in commands.
    pub fn to_caller(&self) -> proto::Caller {
        if self.is_read_only {
            proto::Caller { client_key_id: self.key_id.clone(), ..Default::default() }
        } else {
            proto::Caller { key_id: self.key_id.clone(), ..Default::default() }
        }
    }
}

/// A SCRAM-SHA-256 verifier (RFC 5802).
#[derive(Clone, Serialize, Deserialize)]
pub struct ScramVerifier {
    /// A role's salt is random. That of a key is derived from the user name, which suffices
    /// because keys have 256 random bits.
    pub salt: Vec<u8>,
    /// The number of PBKDF2 rounds.
    pub iterations: usize,
    /// Checks the client's proof.
    pub stored_key: [u8; 32],
    /// Signs the server's response.
    pub server_key: [u8; 32],
}

impl ScramVerifier {
    /// A verifier that accepts no password, with a salt that depends only on `seed`.
    pub fn for_unknown_user(seed: &str) -> Self {
        Self {
            salt: Sha256::digest(seed)[..SALT_BYTES].to_vec(),
            iterations: SCRAM_ITERATIONS,
            stored_key: rand::random(),
            server_key: rand::random(),
        }
    }

    /// A verifier for the API key `password`.
    pub fn new(user: &str, password: &str) -> Self {
        Self::derive(Self::for_unknown_user(user).salt, password)
    }

    /// Reads a verifier in PostgreSQL's format.
    pub fn parse(text: &str) -> Option<Self> {
        let (parameters, keys) = text.strip_prefix(SCRAM_PREFIX)?.split_once('$')?;
        let (iterations, salt) = parameters.split_once(':')?;
        let (stored_key, server_key) = keys.split_once(':')?;
        Some(Self {
            salt: STANDARD.decode(salt).ok()?,
            iterations: iterations.parse().ok().filter(|count: &usize| *count > 0)?,
            stored_key: STANDARD.decode(stored_key).ok()?.try_into().ok()?,
            server_key: STANDARD.decode(server_key).ok()?.try_into().ok()?,
        })
    }

    /// The stored form of a role's `password`, which the client may have hashed already.
    pub fn hash_password(password: &str) -> proto::SqlPassword {
        let Self { salt, iterations, mut stored_key, server_key } = Self::parse(password)
            .unwrap_or_else(|| Self::derive(rand::random::<[u8; SALT_BYTES]>().to_vec(), password));
        // psql's `\password` hashes an empty input, which must enable no login.
        if stored_key == Self::derive(salt.clone(), "").stored_key {
            stored_key = rand::random();
        }
        let salt = STANDARD.encode(salt);
        let keys = [stored_key, server_key].map(|key| STANDARD.encode(key)).join(":");
        proto::SqlPassword {
            id: format!("{:032x}", rand::random::<u128>()),
            verifier: format!("{SCRAM_PREFIX}{iterations}:{salt}${keys}"),
        }
    }

    fn derive(salt: Vec<u8>, password: &str) -> Self {
        let iterations = SCRAM_ITERATIONS;
        // As in PostgreSQL and its clients, a password that SASLprep rejects is used unchanged.
        let password = stringprep::saslprep(password).unwrap_or(password.into());

        // PBKDF2 with HMAC-SHA-256, for a single output block.
        let mut round = sign(password.as_bytes(), &[&salt[..], &1_u32.to_be_bytes()[..]].concat());
        let mut salted = round;
        for _ in 1..iterations {
            round = sign(password.as_bytes(), &round);
            salted.iter_mut().zip(round).for_each(|(sum, byte)| *sum ^= byte);
        }
        let stored_key = Sha256::digest(sign(&salted, b"Client Key")).into();
        Self { salt, iterations, stored_key, server_key: sign(&salted, b"Server Key") }
    }
}

fn sign(key: &[u8], message: &[u8]) -> [u8; 32] {
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts keys of any length");
    Mac::update(&mut mac, message);
    mac.finalize().into_bytes().into()
}
