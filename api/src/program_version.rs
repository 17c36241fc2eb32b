//! The version of a node's program, with the commit that it was built from, as nodes tell it each
//! other: `0.1.0+20261221124025.2cc341ec06` (semantic versioning with build metadata).

use std::fmt;

/// A version, and its build if that is known.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramVersion {
    /// Such as `0.1.0`.
    pub number: String,
    /// The commit and its time.
    pub build: Option<ProgramBuild>,
}

/// What a program was built from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramBuild {
    /// The first digits of the commit's hash.
    pub commit: String,
    /// When it was committed: seconds of UTC.
    pub time: jiff::Timestamp,
}

const TIME: &str = "%Y%m%d%H%M%S";

impl ProgramVersion {
    /// Reads what [`fmt::Display`] writes. A text of another form is a number without a build.
    #[must_use]
    pub fn parse(text: &str) -> Self {
        let parsed = text.split_once('+').and_then(|(number, build)| {
            let (time, commit) = build.split_once('.')?;
            let time = jiff::civil::DateTime::strptime(TIME, time).ok()?;
            let time = time.to_zoned_datetime(jiff::tz::TimeZone::UTC).ok()?.timestamp();
            let build = ProgramBuild { commit: commit.to_owned(), time };
            Some(Self { number: number.to_owned(), build: Some(build) })
        });
        parsed.unwrap_or_else(|| Self { number: text.to_owned(), build: None })
    }
}

impl fmt::Display for ProgramVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.build {
            Some(ProgramBuild { commit, time }) => {
                write!(f, "{}+{}.{commit}", self.number, time.strftime(TIME))
            }
            None => f.write_str(&self.number),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_version_reads_back() {
        let text = "0.1.0+20261221124025.2cc341ec06";
        let version = ProgramVersion::parse(text);
        assert_eq!(version.to_string(), text);
        let build = version.build.unwrap();
        assert_eq!(
            (build.commit.as_str(), build.time.to_string().as_str()),
            ("2cc341ec06", "2026-12-21T12:40:25Z")
        );
        // A binary that was built outside a repository reports only the number.
        for text in ["0.1.0", "", "0.2.0+vendor", "0.2.0+x.y"] {
            assert_eq!(
                ProgramVersion::parse(text),
                ProgramVersion { number: text.to_owned(), build: None }
            );
        }
    }
}
