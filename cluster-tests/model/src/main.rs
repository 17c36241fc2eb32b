//! `decide-model`: visits every state of the model, or shows what goes wrong without a rule.

use std::fmt::Debug;
use std::io::{self, Write};
use std::process::ExitCode;

use anyhow::{Context, ensure};
use clap::{Parser, Subcommand, ValueEnum};
use decide_model::detached::{DetachedModel, OmittedDetachedRule};
use decide_model::hidden::{HiddenModel, OmittedHiddenRule};
use decide_model::locks::{LockModel, OmittedLockRule};
use decide_model::print::PrintedTrace;
use decide_model::rules::OmittedRule;
use decide_model::{DecideModel, config, run};
use stateright::Model;

#[derive(Parser)]
#[command(about = "The rules of deciding ahead of the log, checked exhaustively")]
struct ModelCheckerCli {
    #[command(subcommand)]
    command: ModelCheckerCommand,
}

#[derive(Subcommand)]
enum ModelCheckerCommand {
    /// Visits every state within some bounds; all properties must hold.
    Check {
        /// These bounds alone; without it all that take seconds.
        #[arg(long)]
        config: Option<String>,
        /// Also the bounds that take minutes.
        #[arg(long)]
        wide: bool,
    },
    /// Leaves a rule out and prints a shortest run in which something goes wrong.
    Break {
        /// The rule; without it all, in one line each.
        rule: Option<OmittedRule>,
    },
    /// Visits every state of the model of large transactions.
    Detached {
        /// Omits this rule, and prints a shortest counterexample.
        #[arg(long, value_name = "RULE")]
        without: Option<OmittedDetachedRule>,
    },
    /// Visits every state of the model of connections and their locks.
    Locks {
        /// Omits this rule, and prints a shortest counterexample.
        #[arg(long, value_name = "RULE")]
        without: Option<OmittedLockRule>,
    },
    /// Visits every state of the model of hidden writes.
    Hidden {
        /// Omits this rule, and prints a shortest counterexample.
        #[arg(long, value_name = "RULE")]
        without: Option<OmittedHiddenRule>,
    },
    /// Lists the bounds and the rules.
    List,
}

fn main() -> anyhow::Result<ExitCode> {
    let mut out = io::stdout().lock();
    let passed = match ModelCheckerCli::parse().command {
        ModelCheckerCommand::Check { config: Some(name), .. } => {
            let config = config::named(&name)
                .with_context(|| format!("there are no bounds called {name:?}"))?;
            check(&mut out, config)?
        }
        ModelCheckerCommand::Check { config: None, wide } => {
            let mut passed = true;
            for config in config::all().into_iter().filter(|config| wide || !config.wide) {
                passed &= check(&mut out, config)?;
            }
            passed
        }
        ModelCheckerCommand::Break { rule: Some(rule) } => leave_out(&mut out, rule, true)?,
        ModelCheckerCommand::Break { rule: None } => {
            let mut passed = true;
            for &rule in OmittedRule::value_variants() {
                passed &= leave_out(&mut out, rule, false)?;
            }
            passed
        }
        ModelCheckerCommand::Detached { without } => {
            let report = run::check(&DetachedModel { omitted: without }, true);
            print_report(&mut out, &report, without.map(OmittedDetachedRule::property))?
        }
        ModelCheckerCommand::Locks { without } => {
            let report = run::check(&LockModel { omitted: without }, true);
            print_report(&mut out, &report, without.map(OmittedLockRule::property))?
        }
        ModelCheckerCommand::Hidden { without } => {
            let report = run::check(&HiddenModel { omitted: without }, true);
            print_report(&mut out, &report, without.map(OmittedHiddenRule::property))?
        }
        ModelCheckerCommand::List => list(&mut out)?,
    };
    Ok(if passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Visits every state; false when a property is broken, or something that must happen in some run
/// does in none.
fn check(out: &mut impl Write, config: config::ModelBounds) -> anyhow::Result<bool> {
    let model = DecideModel::new(config);
    let report = run::check(&model, false);
    writeln!(out, "{:16} {}", model.config.name, model.config.about)?;
    writeln!(out, "{:16} {report}", "")?;
    for (property, steps) in &report.broken {
        writeln!(out, "  BROKEN: {property}\n{}", PrintedTrace { model: &model, steps })?;
    }
    for property in &report.missing {
        writeln!(out, "  NEVER: {property}")?;
    }
    Ok(report.broken.is_empty() && report.missing.is_empty())
}

/// Shows what goes wrong without `rule`; false when it is not what it should be.
fn leave_out(out: &mut impl Write, rule: OmittedRule, whole: bool) -> anyhow::Result<bool> {
    let model = DecideModel::without(rule);
    let report = run::check(&model, true);
    let name = rule.to_possible_value().context("every rule has a name")?.get_name().to_owned();
    let found = report.broken.first();
    let what = found.map_or("nothing goes wrong", |(property, _)| property);
    writeln!(out, "{name:26} {:12} {report}; broken: {what}", model.config.name)?;
    if whole && let Some((_, steps)) = found {
        write!(out, "{}", PrintedTrace { model: &model, steps })?;
    }
    Ok(found.map(|(property, _)| *property) == rule.wrong().map(|wrong| wrong.property()))
}

/// False unless exactly the `expected` property is violated.
fn print_report<M: Model<Action: Copy + Debug>>(
    out: &mut impl Write,
    report: &run::ModelCheckReport<M>,
    expected: Option<&str>,
) -> anyhow::Result<bool> {
    writeln!(out, "{report}")?;
    for (property, steps) in &report.broken {
        writeln!(out, "  BROKEN: {property}")?;
        for action in steps.iter().filter_map(|(_, action)| *action) {
            writeln!(out, "    {action:?}")?;
        }
    }
    if let Some(expected) = expected {
        return Ok(report.broken.iter().map(|(property, _)| *property).eq([expected]));
    }
    for property in &report.missing {
        writeln!(out, "  NEVER: {property}")?;
    }
    Ok(report.broken.is_empty() && report.missing.is_empty())
}

fn list(out: &mut impl Write) -> anyhow::Result<bool> {
    let configs = config::all();
    ensure!(!configs.is_empty(), "there are no bounds");
    for config in configs {
        writeln!(
            out,
            "{:16} {}{}",
            config.name,
            config.about,
            if config.wide { " (minutes)" } else { "" }
        )?;
    }
    writeln!(out)?;
    for rule in OmittedRule::value_variants().iter().filter_map(ValueEnum::to_possible_value) {
        let help = rule.get_help().map(ToString::to_string).unwrap_or_default();
        writeln!(out, "{:26} {help}", rule.get_name())?;
    }
    Ok(true)
}
