//! The roles that `connection` selects, and their identities on both databases.

use anyhow::{Result, bail};
use sqllogictest::Connection;

pub(crate) const PASSWORD: &str = "a long password 7";
const USERS: [User; 3] = [
    User { name: "ann", id: "00000000-0000-4000-8000-00000000000a" },
    User { name: "ben", id: "00000000-0000-4000-8000-00000000000b" },
    User { name: "cat", id: "00000000-0000-4000-8000-00000000000c" },
];

/// Who runs a record.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Role {
    /// The owner of all objects in SQL, and `service_role` in requests.
    Owner,
    Anon,
    User(User),
}

/// A user with the role `authenticated`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct User {
    name: &'static str,
    /// The value of `auth.uid()`.
    pub(crate) id: &'static str,
}

impl Role {
    pub(crate) fn from_connection(connection: &Connection) -> Result<Self> {
        let Connection::Named(name) = connection else { return Ok(Self::Owner) };
        match USERS.iter().find(|user| user.name == name.as_str()) {
            Some(user) => Ok(Self::User(*user)),
            None if name == "anon" => Ok(Self::Anon),
            None => bail!("unknown connection {name:?}: expected anon, ann, ben or cat"),
        }
    }
}

impl User {
    pub(crate) fn email(self) -> String {
        format!("{}@example.com", self.name)
    }

    /// Builds the statement that creates this user on either database.
    pub(crate) fn build_insert(self) -> String {
        format!(
            "insert into auth.users (id, aud, role, email, email_confirmed_at, encrypted_password)
             values ('{}', 'authenticated', 'authenticated', '{}', now(),
                     crypt('{PASSWORD}', gen_salt('bf', 4)))",
            self.id,
            self.email()
        )
    }
}
