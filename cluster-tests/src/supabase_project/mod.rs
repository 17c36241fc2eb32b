//! A project as Supabase keeps it: a shop, a chat, to-do lists of teams and a blog, with users,
//! files and policies. PostgreSQL makes it up, and equal sizes give equal projects.

/// How large a project is.
#[derive(Clone, Copy, Debug)]
pub struct SupabaseProject {
    /// Rows of all tables of the apps together; there are a few percent more.
    pub rows: u64,
    /// Users, of whom some cannot sign in.
    pub users: u64,
    /// Files in two buckets.
    pub files: u64,
}

/// The passwords of the users, whose hashes are in `rows.sql`.
const PASSWORDS: [&str; 4] = ["correct horse", "Pässwörd 🔑", "it's \"1234\"", "supabase"];

impl SupabaseProject {
    /// Creates Supabase's roles, default privileges, and the schemas `auth` and `storage`.
    pub const PLATFORM_SQL: &str = include_str!("platform.sql");

    /// The statements that make the project in an empty database. A superuser sends them together.
    pub fn sql(&self) -> String {
        let Self { rows, users, files } = self;
        let sizes = format!(
            "SET project.rows = {rows}; SET project.users = {users}; SET project.files = {files};\n"
        );
        let parts = [
            Self::PLATFORM_SQL,
            include_str!("tables.sql"),
            include_str!("policies.sql"),
            include_str!("rows.sql"),
        ];
        sizes + &parts.join("\n")
    }

    /// The numbers of the users who can sign in: with a password and a confirmed address, and not
    /// banned.
    pub fn signing_in(&self) -> impl Iterator<Item = u64> + use<> {
        let cannot = |user: u64| {
            user.is_multiple_of(10)
                || user % 15 == 8
                || user % 25 == 7
                || user % 40 == 3
                || user % 50 == 11
        };
        (1..=self.users).filter(move |user| !cannot(*user))
    }
}

/// The mail address and the password of a user.
pub fn credentials(user: u64) -> (String, &'static str) {
    (format!("user{user}@example.com"), PASSWORDS[(user % 4) as usize])
}

/// The content of a file with this name and size.
pub fn file_content(name: &str, bytes: usize) -> Vec<u8> {
    name.bytes().chain(*b"\n").cycle().take(bytes).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn project_names_its_sizes_and_users() {
        let project = SupabaseProject { rows: 5, users: 12, files: 7 };
        assert!(project.sql().starts_with("SET project.rows = 5; SET project.users = 12;"));
        assert_eq!(project.signing_in().collect::<Vec<_>>(), [1, 2, 4, 5, 6, 9, 12]);
        assert_eq!(credentials(4), ("user4@example.com".to_owned(), "correct horse"));
        assert_eq!(file_content("ab", 5), b"ab\nab");
    }
}
