//! The descriptions of Debian's packages: a public text of 60,000 short articles, each with a line
//! that says what it is about.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::packages::{run, tools_folder};

/// Packages that a distribution has at least.
const PACKAGES_MIN: usize = 1_000;

/// A package, as its description tells of it.
pub(crate) struct PackageDescription {
    /// What it is, in one line.
    pub(super) synopsis: String,
    /// More about it.
    pub(super) text: String,
}

/// Reads the descriptions, which are fetched once.
pub(crate) fn descriptions() -> Result<Vec<PackageDescription>> {
    let folder = tools_folder()?.join("descriptions");
    let list = match find(&folder) {
        Some(list) => list,
        None => {
            fetch(&folder)?;
            find(&folder).context("the distribution has no descriptions in English")?
        }
    };
    let text = run(Command::new("/usr/lib/apt/apt-helper").arg("cat-file").arg(list))?;
    let found = parse(&text);
    ensure!(found.len() >= PACKAGES_MIN, "only {} descriptions", found.len());
    Ok(found)
}

/// The largest list of descriptions: those of others have updates.
fn find(folder: &Path) -> Option<PathBuf> {
    let lists = std::fs::read_dir(folder.join("lists")).ok()?.flatten();
    let lists =
        lists.filter(|entry| entry.file_name().to_string_lossy().contains("Translation-en"));
    let largest = lists.max_by_key(|entry| entry.metadata().map_or(0, |about| about.len()))?;
    Some(largest.path())
}

fn fetch(folder: &Path) -> Result<()> {
    for part in ["lists/partial", "cache/archives/partial"] {
        std::fs::create_dir_all(folder.join(part))?;
    }
    let set = |name: &str, part: &str| format!("{name}={}", folder.join(part).display());
    run(Command::new("apt-get").args(["update", "-qq", "-o", "Acquire::Languages=en"]).args([
        "-o",
        &set("Dir::State::Lists", "lists"),
        "-o",
        &set("Dir::Cache", "cache"),
    ]))?;
    Ok(())
}

fn parse(list: &str) -> Vec<PackageDescription> {
    list.split("\n\n")
        .filter_map(|stanza| {
            let (_, about) = stanza.split_once("\nDescription-en: ")?;
            let (synopsis, text) = about.split_once('\n')?;
            let lines = text.lines().map(str::trim).filter(|line| !line.is_empty() && *line != ".");
            let text = lines.collect::<Vec<_>>().join("\n");
            Some(PackageDescription { synopsis: synopsis.trim().to_owned(), text })
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn synopsis_and_text_are_apart() {
        let list = "Package: a\nDescription-md5: 1\nDescription-en: a game of war\n It is old.\n .\n And free.\n\nPackage: b\nDescription-md5: 2\nDescription-en: nothing more\n";
        let found = parse(list);
        assert_eq!(found.len(), 2);
        assert_eq!(
            (&*found[0].synopsis, &*found[0].text),
            ("a game of war", "It is old.\nAnd free.")
        );
        assert_eq!((&*found[1].synopsis, &*found[1].text), ("nothing more", ""));
    }
}
