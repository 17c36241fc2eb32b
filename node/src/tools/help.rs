//! Groups the commands in `aerodb --help` by task, which clap cannot do.

use clap::Command;

/// Each heading with its commands. A test requires that the help lists every command.
const GROUPS: [(&str, &str); 8] = [
    ("Develop and deploy a project", "init start status deploy stop check"),
    ("SQL and types", "sql migration db test gen types"),
    ("Functions", "function secrets job"),
    ("Documents", "collection index query explain update delete transaction"),
    ("Access control", "policy api-key rate-limit admin audit"),
    ("Back up and transfer data", "backup snapshot import export move vacuum"),
    ("Operate a cluster", "server cluster cert dashboard logs project bench"),
    ("Other tools", "quickstart dev mcp completions version"),
];

pub(crate) fn group_commands(command: Command) -> Command {
    let heading = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let mut lines = vec!["{about}\n\n{usage-heading} {usage}".to_owned()];
    // Scripts find the commands between this heading and the next empty line.
    lines.push(format!("\n{heading}Commands:{heading:#}"));
    for (title, names) in GROUPS {
        lines.push(format!(" {heading}{title}:{heading:#}"));
        for listed in names.split(' ').filter_map(|name| command.find_subcommand(name)) {
            let about = listed.get_about().map(ToString::to_string).unwrap_or_default();
            lines.push(format!("  {literal}{:<13}{literal:#}{about}", listed.get_name()));
        }
    }
    lines.push(format!("\n{heading}Options:{heading:#}\n{{options}}{{after-help}}"));
    command.help_template(lines.join("\n"))
}
