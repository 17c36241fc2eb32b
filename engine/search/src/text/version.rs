//! Tokenizer versions. An index stores the version that it was built with.

/// The rules that split text into terms. The output of a released version must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TokenizerVersion {
    /// Splits text at every character that is not a letter, a digit or a combining mark.
    V1 = 1,
    /// Also keeps `C++` and `C#` whole, indexes `KX-450` as `KX450` too, accepts typographic
    /// punctuation, and stems suffixes that were typed without their accents.
    V2 = 2,
    /// The lexemes of PostgreSQL's configurations. It is used only where it is asked for.
    Postgres = 3,
    /// Like [`Self::Postgres`], for a field that stores a `tsvector` instead of plain text.
    PostgresVector = 4,
}

impl TokenizerVersion {
    /// The version for new indexes, and for fields without an index.
    pub const LATEST: Self = Self::V2;

    /// The number that an index definition stores.
    pub const fn number(self) -> u32 {
        self as u32
    }

    /// What precedes the language in the name of an analysis, as in `postgresql:english`.
    pub const fn name_prefix(self) -> &'static str {
        match self {
            Self::V1 | Self::V2 => "",
            Self::Postgres => "postgresql:",
            Self::PostgresVector => "tsvector:",
        }
    }

    /// Whether it has the lexemes of PostgreSQL.
    pub const fn is_postgres(self) -> bool {
        matches!(self, Self::Postgres | Self::PostgresVector)
    }

    /// The version with this number, if this binary supports it.
    pub fn from_number(number: u32) -> Option<Self> {
        let all = [Self::V1, Self::V2, Self::Postgres, Self::PostgresVector];
        all.into_iter().find(|version| version.number() == number)
    }
}
