//! `aerodb version`, and which build this is.

use std::sync::LazyLock;

use aerodb_api::{ProgramBuild, ProgramVersion};

use crate::shared::output::CommandOutput;

/// The version without its build.
pub(crate) const NUMBER: &str = env!("CARGO_PKG_VERSION");
/// Digits of the commit's hash: enough to find it.
const COMMIT_CHARS: usize = 10;
/// The Cargo profile of this build, or the name that `deploy/fast.toml` gives to its variant.
const PROFILE: &str = match option_env!("AERODB_PROFILE_VARIANT") {
    Some(variant) => variant,
    None => env!("AERODB_PROFILE"),
};
/// True only for a production build.
pub(crate) const IS_OPTIMIZED: bool = matches!(env!("AERODB_OPT_LEVEL").as_bytes(), b"3");

/// This program's version, as it tells other nodes.
pub(crate) static PROGRAM: LazyLock<ProgramVersion> =
    LazyLock::new(|| of_commit(env!("AERODB_COMMIT"), env!("AERODB_COMMIT_SECONDS")));

/// What `aerodb --version` prints behind the program's name.
pub(crate) static LINE: LazyLock<String> = LazyLock::new(|| match build(&PROGRAM) {
    Some(build) => format!("{NUMBER} ({build})"),
    None => NUMBER.to_owned(),
});

/// The build of a commit; without its hash or time it is not known.
fn of_commit(commit: &str, seconds: &str) -> ProgramVersion {
    let time = seconds.parse().ok().and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
    let commit: String = commit.chars().take(COMMIT_CHARS).collect();
    let build = time.filter(|_| !commit.is_empty()).map(|time| ProgramBuild { commit, time });
    ProgramVersion { number: NUMBER.to_owned(), build }
}

fn build(version: &ProgramVersion) -> Option<String> {
    let ProgramBuild { commit, time } = version.build.as_ref()?;
    Some(format!("{commit}, {}", time.strftime("%Y-%m-%d")))
}

/// Prints the version, the commit, the target and the build profile.
pub(crate) fn run(output: CommandOutput) -> anyhow::Result<()> {
    let target = format!("{}-{}", std::env::consts::ARCH, std::env::consts::OS);
    let known = PROGRAM.build.as_ref();
    let value = serde_json::json!({
        "version": NUMBER,
        "target": target,
        "commit": known.map(|build| &build.commit),
        "committed_at": known.map(|build| build.time.to_string()),
        "profile": PROFILE,
        "optimized": IS_OPTIMIZED,
    });
    let profile = format!("{PROFILE} profile");
    let details: Vec<_> = build(&PROGRAM).into_iter().chain([target, profile]).collect();
    Ok(output.result(&value, || format!("aerodb {NUMBER} ({})", details.join(", ")))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn program_version_names_its_commit_if_that_is_known() {
        let known = of_commit("2cc341ec065861640317cbc42523369c8f227376", "1797856825");
        assert_eq!(build(&known).as_deref(), Some("2cc341ec06, 2026-12-21"));
        assert_eq!(ProgramVersion::parse(&known.to_string()), known);
        assert_eq!(build(&of_commit("", "")), None);
        assert_eq!(of_commit("", "").to_string(), NUMBER);
    }
}
