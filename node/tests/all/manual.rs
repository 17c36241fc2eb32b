//! The manual's list of commands matches the binary.

use std::collections::BTreeSet;
use std::process::Command;

#[test]
fn manual_lists_every_command() {
    let page = include_str!("../../../docs/reference/cli.md");
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let listed: BTreeSet<&str> = rows.flat_map(|row| row.split('`').skip(1).step_by(2)).collect();

    let output = Command::new(env!("CARGO_BIN_EXE_aerodb")).env_clear().arg("--help").output();
    let help = String::from_utf8(output.unwrap().stdout).unwrap();
    let lines = help.lines().take_while(|line| *line != "Options:");
    // Wrapped descriptions are indented further, so their first word is empty.
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let commands: BTreeSet<&str> = names.filter(|name| !matches!(*name, "" | "help")).collect();
    assert_eq!(listed, commands, "update docs/reference/cli.md");
}
