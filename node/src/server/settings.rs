//! The list of a node's settings that `/admin/nodes/{node}/settings` shows: made from the arguments
//! of `aerodb server`, so that a new flag is in it.

use std::collections::BTreeMap;
use std::path::Path;

use aerodb_api::{NodeSetting, NodeSettings, SettingSource};
use clap::parser::ValueSource;
use clap::{Arg, ArgMatches, Args};
use serde_json::{Map, Value};

use super::limits::Limits;
use super::{ServerConfig, validate};
use crate::shared::exit::UserError;

/// Arguments that say what the command prints.
const NO_SETTINGS: [&str; 2] = ["output", "print_config"];
/// Words in the names of arguments that hold a secret.
const SECRET_WORDS: [&str; 6] = ["credential", "credentials", "key", "password", "secret", "token"];
/// The value name of arguments that hold a path, also one of a file with a secret.
const FILE: &str = "FILE";
const SERVICE_KEY: &str = "AERODB_SERVICE_KEY";
/// What sets a setting under `aerodb dev`, which has flags of its own.
const DEV_FLAGS: [(&str, &str); 2] = [("http_addr", "http_port"), ("peer_addr", "peer_port")];

/// The arguments of `aerodb server`, and which of them the command line and the environment give.
#[derive(Debug, Default)]
pub(crate) struct ServerArguments {
    /// In the order of the help.
    arguments: Vec<Arg>,
    /// Source and text by id.
    given: BTreeMap<String, (SettingSource, String)>,
}

impl ServerArguments {
    /// `arguments` of the server, and `matches` of the command that runs the node.
    pub(crate) fn new(arguments: Vec<Arg>, matches: &ArgMatches) -> Self {
        let given = matches.ids().filter_map(|id| {
            let source = match matches.value_source(id.as_str())? {
                ValueSource::CommandLine => SettingSource::Flag,
                ValueSource::EnvVariable => SettingSource::Environment,
                _ => return None,
            };
            let texts = matches.try_get_raw(id.as_str()).ok()??;
            let texts: Vec<_> = texts.map(|text| text.to_string_lossy()).collect();
            Some((id.as_str().to_owned(), (source, texts.join(","))))
        });
        Self { given: given.collect(), arguments }
    }

    fn given(&self, id: &str) -> Option<&(SettingSource, String)> {
        let of_dev = DEV_FLAGS.iter().find(|(setting, _)| *setting == id);
        self.given.get(id).or_else(|| self.given.get(of_dev?.1))
    }
}

/// The settings of a node that runs with `config`, and its parser of bounds.
pub(super) fn of_node(
    config: &ServerConfig,
    arguments: &ServerArguments,
    file: Option<&Path>,
) -> anyhow::Result<NodeSettings> {
    let file = match file {
        Some(path) => toml::from_str(&std::fs::read_to_string(path)?)?,
        None => Map::new(),
    };
    let list = list(config, arguments, &file)?;
    let config = config.clone();
    Ok(NodeSettings::new(list, move |name, text| {
        parse_limit(&config, name, text).map_err(|error| error.format_line())
    }))
}

/// The value of a bound with which the node would start.
fn parse_limit(config: &ServerConfig, name: &str, text: &str) -> Result<u64, UserError> {
    let (name, value) = Limits::parse_pair(&format!("{name}={text}"))?;
    let mut named = config.limits.by_name()?;
    named.insert(name, value);
    let limits = Limits::with(&named)?;
    validate::check_limits(&limits)?;
    Ok(value)
}

fn list(
    config: &ServerConfig,
    arguments: &ServerArguments,
    file: &Map<String, Value>,
) -> anyhow::Result<Vec<NodeSetting>> {
    // Secrets are not in it: their type cannot be written.
    let values = serde_json::to_value(config)?;
    let mut settings = Vec::new();
    for argument in &arguments.arguments {
        let id = argument.get_id().as_str();
        match id {
            _ if NO_SETTINGS.contains(&id) => {}
            "limit" => settings.extend(limits(config, arguments, file)?),
            _ => settings.push(setting(argument, &values[id], arguments.given(id), file.get(id))),
        }
        if id == "service_key_file" {
            settings.push(service_key(config, file));
        }
    }
    Ok(settings)
}

/// The setting of one argument. `value` is what the node runs with, as far as its configuration has
/// it.
fn setting(
    argument: &Arg,
    value: &Value,
    given: Option<&(SettingSource, String)>,
    in_file: Option<&Value>,
) -> NodeSetting {
    let name = argument.get_long().unwrap_or(argument.get_id().as_str());
    let (description, default) = help(argument);
    let text = text_of(value).or_else(|| match given {
        Some((_, text)) => Some(text.clone()).filter(|text| !text.is_empty()),
        None => in_file.and_then(text_of),
    });
    let is_secret = is_secret(argument) || text.as_deref().is_some_and(has_credentials);
    let source = match (given, in_file) {
        (Some((source, _)), _) => *source,
        (None, Some(_)) => SettingSource::File,
        (None, None) => SettingSource::Default,
    };
    NodeSetting {
        name: name.to_owned(),
        flag: Some(format!("--{name}")),
        is_set: text.is_some(),
        value: text.filter(|_| !is_secret),
        unit: unit_of(name),
        default,
        source,
        variable: argument.get_env().map(|name| name.to_string_lossy().into_owned()),
        until_ms: None,
        description,
        is_changeable: false,
        is_secret,
    }
}

/// The bounds behind `--limit`, a setting each.
fn limits(
    config: &ServerConfig,
    arguments: &ServerArguments,
    file: &Map<String, Value>,
) -> Result<Vec<NodeSetting>, UserError> {
    let (values, defaults) = (config.limits.by_name()?, Limits::default().by_name()?);
    let given = |name: &str| {
        let (source, pairs) = arguments.given("limit")?;
        let mut names = pairs.split(',').filter_map(|pair| Some(pair.split_once('=')?.0.trim()));
        names.any(|given| given == name).then_some(*source)
    };
    let in_file = |name: &str| file.get("limits")?.get(name).map(|_| SettingSource::File);
    let described = Limits::augment_args(clap::Command::new("limits"));
    let settings = described.get_arguments().map(|argument| {
        let name = argument.get_id().as_str();
        let source = given(name).or_else(|| in_file(name));
        // Some defaults depend on other settings.
        let default = if source.is_some() { defaults.get(name) } else { values.get(name) };
        NodeSetting {
            name: name.to_owned(),
            flag: Some(format!("--limit {name}=…")),
            value: values.get(name).map(u64::to_string),
            unit: unit_of(name),
            default: default.map(u64::to_string),
            source: source.unwrap_or(SettingSource::Default),
            variable: Some("AERODB_LIMITS".to_owned()),
            until_ms: None,
            description: help(argument).0,
            is_changeable: false,
            is_secret: false,
            is_set: true,
        }
    });
    Ok(settings.collect())
}

/// The service key, which has no flag: others could read it.
fn service_key(config: &ServerConfig, file: &Map<String, Value>) -> NodeSetting {
    let in_environment = std::env::var(SERVICE_KEY).is_ok_and(|key| !key.trim().is_empty());
    let source = match config.service_key.is_some() {
        true if in_environment => SettingSource::Environment,
        true if file.contains_key("service_key") => SettingSource::File,
        // It is in the file that --service-key-file names.
        true => SettingSource::Flag,
        false => SettingSource::Default,
    };
    NodeSetting {
        name: "service-key".to_owned(),
        flag: None,
        value: None,
        unit: None,
        default: Some("generated at the first start".to_owned()),
        source,
        variable: Some(SERVICE_KEY.to_owned()),
        until_ms: None,
        description: "Initial service key, used when the cluster first starts".to_owned(),
        is_changeable: false,
        is_secret: true,
        is_set: config.service_key.is_some(),
    }
}

/// What an argument is for, and its default, which the help has at its end.
fn help(argument: &Arg) -> (String, Option<String>) {
    let text = argument.get_help().map(ToString::to_string).unwrap_or_default();
    match text.split_once(" [default: ") {
        Some((text, default)) => (text.to_owned(), Some(default.trim_end_matches(']').to_owned())),
        None => (text, None),
    }
}

/// Whether an argument holds a secret: its name says so, or it hides its environment variable.
fn is_secret(argument: &Arg) -> bool {
    let is_named = |words: &str| words.split('_').any(|word| SECRET_WORDS.contains(&word));
    let names_file =
        argument.get_value_names().is_some_and(|names| names.iter().any(|name| *name == FILE));
    argument.is_hide_env_values_set() || (!names_file && is_named(argument.get_id().as_str()))
}

/// Whether a URL in `text` may have a name and a password in it.
fn has_credentials(text: &str) -> bool {
    text.split_once("://").is_some_and(|(_, rest)| rest.contains('@'))
}

/// A value as a flag takes it; none if it is empty.
fn text_of(value: &Value) -> Option<String> {
    let part = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let text = match value {
        Value::Null => String::new(),
        Value::Array(items) => items.iter().map(part).collect::<Vec<_>>().join(","),
        Value::Object(members) => {
            let pairs = members.iter().map(|(name, value)| format!("{name}={}", part(value)));
            pairs.collect::<Vec<_>>().join(",")
        }
        other => part(other),
    };
    Some(text).filter(|text| !text.is_empty())
}

/// The unit that a name has among its words.
fn unit_of(name: &str) -> Option<String> {
    let unit = name.split(['-', '_']).find_map(|word| match word {
        "ms" | "bytes" => Some(word),
        "seconds" => Some("s"),
        _ => None,
    });
    unit.map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use clap::CommandFactory;

    use super::*;
    use crate::cli::AerodbCli;
    use crate::server::{ConfigLayer, config};
    use crate::shared::secret::Secret;

    const KEY: &str = "aero_sk_this_is_not_to_be_seen";

    /// The settings of a server with these flags and this file.
    fn check(flags: &[&str], toml: &str) -> BTreeMap<String, NodeSetting> {
        let command = AerodbCli::command();
        let line = ["aerodb", "server", "--node-id=1", "--peers=1=127.0.0.1:7500"];
        let matches = command.get_matches_from(line.iter().chain(flags));
        let (_, matches) = matches.subcommand().unwrap();
        let arguments = ServerArguments::new(AerodbCli::server_arguments(), matches);
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("aerodb.toml");
        std::fs::write(&path, toml).unwrap();
        let layer = <ConfigLayer as clap::FromArgMatches>::from_arg_matches(matches).unwrap();
        let mut config = config::resolve(layer, Some(&path), &|_| None).unwrap();
        config.service_key = Some(Secret::new(KEY));
        let settings = of_node(&config, &arguments, Some(&path)).unwrap();
        assert!(!format!("{:?}", settings.at_start()).contains(KEY));
        let settings = settings.at_start().iter();
        settings.map(|setting| (setting.name.clone(), setting.clone())).collect()
    }

    #[test]
    fn settings_have_every_argument_of_the_server() {
        let settings = check(&[], "");
        for argument in AerodbCli::server_arguments() {
            let id = argument.get_id().as_str();
            let name = if id == "limit" { "query_ms_max" } else { argument.get_long().unwrap() };
            assert_eq!(settings.contains_key(name), !NO_SETTINGS.contains(&id), "{name}");
        }
        for (name, setting) in &settings {
            assert!(!setting.description.is_empty(), "{name}");
        }
        for name in Limits::default().by_name().unwrap().keys() {
            assert!(settings.contains_key(name), "{name}");
        }
    }

    #[test]
    fn settings_say_where_their_values_are_from() {
        let toml = "zone = 'a'\nheartbeat_ms = 60\n[limits]\nquery_ms_max = 5\ndrain_ms_max = 6";
        let settings = check(&["--zone=b", "--limit=drain_ms_max=7"], toml);
        let expect = |name: &str, value: &str, source: SettingSource, default: Option<&str>| {
            let setting = &settings[name];
            assert_eq!(
                (setting.value.as_deref(), setting.source, setting.default.as_deref()),
                (Some(value), source, default),
                "{name}"
            );
        };
        expect("zone", "b", SettingSource::Flag, None);
        expect("peers", "1=127.0.0.1:7500", SettingSource::Flag, None);
        expect("heartbeat-ms", "60", SettingSource::File, Some("200"));
        expect("query_ms_max", "5", SettingSource::File, Some("30000"));
        expect("drain_ms_max", "7", SettingSource::Flag, Some("10000"));
        expect("request_ms_max", "10000", SettingSource::Default, Some("10000"));
        assert_eq!(settings["heartbeat-ms"].unit.as_deref(), Some("ms"));
        assert_eq!(settings["zone"].variable.as_deref(), Some("AERODB_ZONE"));
    }

    #[test]
    fn secrets_have_no_value() {
        let url = "--acme-directory=https://user:password@ca.example/directory";
        let settings = check(&["--https-domain=db.example.com", url], "");
        let secret = settings.values().filter(|setting| setting.is_secret);
        let secret: BTreeSet<_> = secret.map(|setting| setting.name.as_str()).collect();
        assert_eq!(secret, BTreeSet::from(["acme-directory", "service-key"]));
        for name in secret {
            assert_eq!((&settings[name].value, settings[name].is_set), (&None, true), "{name}");
        }
        for (argument, expected) in [
            (Arg::new("mail_password"), true),
            (Arg::new("token").long("token"), true),
            (Arg::new("dsn").hide_env_values(true), true),
            (Arg::new("https_key").value_name(FILE), false),
            (Arg::new("keyboard"), false),
        ] {
            assert_eq!(is_secret(&argument), expected, "{}", argument.get_id());
        }
    }

    #[test]
    fn bounds_are_parsed_as_at_the_start() {
        let layer = ConfigLayer {
            node_id: Some(1),
            peers: Some("1=127.0.0.1:7500".parse().unwrap()),
            ..ConfigLayer::default()
        };
        let config = config::resolve(layer, None, &|_| None).unwrap();
        assert_eq!(parse_limit(&config, "query_ms_max", "60000").unwrap(), 60_000);
        for (text, says) in [("soon", "integer"), ("0", "must not be 0"), ("86400001", "86400000")]
        {
            let error = parse_limit(&config, "query_ms_max", text).unwrap_err().to_string();
            assert!(error.contains(says), "{error}");
        }
    }
}
