//! The flags by which client commands find a cluster and authenticate.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

use super::{ClusterClient, LocalSettings, Options, REFUSED_PATIENCE, TrustedCas};
use crate::shared::exit::UserError;
use crate::shared::local_node::{RunningProject, StateDirectory, find_project_directory};
use crate::shared::secret::Secret;
use crate::shared::units;

const URL_VARIABLE: &str = "AERODB_URL";

/// Where to look without a URL: `aerodb dev`, then the nodes of `aerodb cluster up`.
const URLS_DEFAULT: [&str; 4] = [
    "http://127.0.0.1:7400",
    "http://127.0.0.1:7401",
    "http://127.0.0.1:7402",
    "http://127.0.0.1:7403",
];

/// How long a request may take, unless it is a query: nodes answer all others sooner.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long a request of a long piece of work may take: it outlasts an election, and a restart of
/// the cluster.
const PATIENT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a query may run on a node, unless its operator or the query says otherwise
/// (`query_ms_max` there).
const QUERY_TIME: Duration = Duration::from_secs(30);
/// Additional time for a node to reach the required revision and to start the query.
const QUERY_WAIT: Duration = Duration::from_secs(15);

/// How a client command reaches a cluster.
#[derive(Debug, Args)]
#[command(next_help_heading = "Connection")]
pub(crate) struct ConnectArgs {
    /// URL of a cluster node. Specify several URLs for failover [default: the AERODB_URL
    /// environment variable, the node of `aerodb start` in this project, this machine's node, or
    /// local ports 7400 to 7403]
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    pub(crate) url: Vec<String>,
    /// Use only the node of `aerodb start`, whatever the other flags and the environment name
    #[arg(long)]
    local: bool,
    /// Configuration file of the local node. Provides the node's URL and CA certificate, and also
    /// the service key unless --url is set [default: /etc/aerodb/aerodb.toml, if readable]
    #[arg(long, env = "AERODB_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Access token or API key [default: the AERODB_TOKEN or AERODB_SERVICE_KEY environment
    /// variable, in that order]
    #[arg(long, value_name = "TOKEN")]
    token: Option<String>,
    /// File that contains the token
    #[arg(long, env = "AERODB_TOKEN_FILE", value_name = "FILE", conflicts_with = "token")]
    token_file: Option<PathBuf>,
    /// PEM file with the CA certificate for https:// nodes [default: the system trust store]
    #[arg(long, env = "AERODB_CA", value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Timeout for each request, including retries on other nodes [default: 30s, or 45s for
    /// queries]
    #[arg(long, env = "AERODB_REQUEST_TIMEOUT", value_name = "TIME", value_parser = units::parse_duration)]
    request_timeout: Option<Duration>,
}

impl ConnectArgs {
    /// For a command that takes the cluster's URL in a flag of its own.
    pub(crate) fn for_url(url: &str, token_file: Option<PathBuf>, ca: Option<PathBuf>) -> Self {
        let url = url.split(',').map(str::to_owned).collect();
        Self { url, local: false, config: None, token: None, token_file, ca, request_timeout: None }
    }

    /// The client that these flags describe.
    pub(crate) fn client(&self) -> Result<ClusterClient, UserError> {
        ClusterClient::new(self.options(&|name| std::env::var(name).ok())?)
    }

    /// A client for long work: it waits for a cluster that is away as long as for one that is slow.
    pub(crate) fn patient_client(&self) -> Result<ClusterClient, UserError> {
        let options = self.options(&|name| std::env::var(name).ok())?;
        let timeout = self.request_timeout.unwrap_or(PATIENT_TIMEOUT);
        ClusterClient::new(Options { timeout, refused_timeout: timeout, ..options })
    }

    /// Clients for long work that is shared between the nodes: one for each that was named. Without
    /// names there is one, since what listens on the usual ports may be several clusters.
    pub(crate) fn patient_clients(&self) -> Result<Vec<ClusterClient>, UserError> {
        let options = self.options(&|name| std::env::var(name).ok())?;
        let timeout = self.request_timeout.unwrap_or(PATIENT_TIMEOUT);
        let options = Options { timeout, refused_timeout: timeout, ..options };
        let clients = if self.has_urls() { options.urls.len() } else { 1 };
        let rotated = (0..clients).map(|first| {
            let mut options = options.clone();
            options.urls.rotate_left(first);
            ClusterClient::new(options)
        });
        rotated.collect()
    }

    /// A client for queries that may run for `time`, or else as long as nodes let them. It waits
    /// longer than that: whether a query took too long is the node's to say, which knows what to do
    /// about it.
    pub(crate) fn query_client(&self, time: Option<Duration>) -> Result<ClusterClient, UserError> {
        let options = self.options(&|name| std::env::var(name).ok())?;
        let timeout =
            self.request_timeout.unwrap_or(time.unwrap_or(QUERY_TIME).saturating_add(QUERY_WAIT));
        let mut client =
            ClusterClient::new(Options { timeout, attempt_timeout: timeout, ..options })?;
        if let Some(timeout) = self.request_timeout {
            client.script_timeout = timeout;
        }
        Ok(client)
    }

    /// The options that result from flags and environment.
    pub(crate) fn options(
        &self,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Options, UserError> {
        if self.local {
            return self.of_started_project();
        }
        let given = self.list_urls(env);
        let given: Vec<&str> = given.iter().map(String::as_str).collect();
        let is_named = self.config.is_some() || !given.is_empty();
        let started = if is_named { None } else { find_started_project() };
        let settings = match &self.config {
            Some(file) => Some(LocalSettings::read(file)?),
            None if given.is_empty() && started.is_none() => LocalSettings::installed()?,
            None => None,
        };
        let token = self.token(env)?;
        let found = match (started, settings) {
            (Some(RunningProject { url, service_key, .. }), _) => {
                let token = token.unwrap_or_else(|| Secret::new(&service_key));
                Options::plain(vec![url], Some(token), TIMEOUT)
            }
            (None, Some(settings)) if given.is_empty() => self.of_this_machine(&settings, token)?,
            (None, settings) => {
                let list = if given.is_empty() { &URLS_DEFAULT[..] } else { &given[..] };
                let urls: Vec<_> =
                    list.iter().map(|url| base_url(url)).collect::<Result<_, _>>()?;
                // This machine's CAs are not even looked for without https: it may have none.
                let speaks_tls = urls.iter().any(|url| url.starts_with("https://"));
                let named = settings.map(|settings| settings.authorities()).unwrap_or_default();
                let cas = match speaks_tls && self.ca.is_none() {
                    true => TrustedCas::of_machine().and(named),
                    false => TrustedCas::default(),
                };
                Options { cas, ..Options::plain(urls, token, TIMEOUT) }
            }
        };
        let named = self.ca.as_deref().map(TrustedCas::in_file).transpose()?;
        let is_from_variable = !given.is_empty() && self.url.is_empty();
        Ok(Options {
            url_variable: is_from_variable.then_some(URL_VARIABLE),
            cas: named.unwrap_or(found.cas),
            urls: found.urls,
            addresses: found.addresses,
            token: found.token,
            timeout: self.request_timeout.unwrap_or(TIMEOUT),
            // A longer time for the request also applies to the node that works on it.
            attempt_timeout: (QUERY_TIME + QUERY_WAIT)
                .max(self.request_timeout.unwrap_or_default()),
            refused_timeout: self.request_timeout.unwrap_or(REFUSED_PATIENCE),
        })
    }

    /// The URLs of `--url`, or else those of the variable.
    fn list_urls(&self, env: &dyn Fn(&str) -> Option<String>) -> Vec<String> {
        let list = if self.url.is_empty() { env(URL_VARIABLE) } else { Some(self.url.join(",")) };
        let urls = list.iter().flat_map(|list| list.split(',')).map(str::trim);
        urls.filter(|url| !url.is_empty()).map(str::to_owned).collect()
    }

    /// Whether the flag or the variable has a URL.
    pub(crate) fn has_urls(&self) -> bool {
        !self.list_urls(&|name| std::env::var(name).ok()).is_empty()
    }

    /// Whether a flag or a variable names the cluster.
    pub(crate) fn names_cluster(&self) -> bool {
        self.config.is_some() || self.has_urls()
    }

    /// For a command that develops a project: fails if the project's node runs and only the
    /// environment names another cluster. The variable is usually left over from a deployment.
    pub(crate) fn refuse_ambiguous_target(&self) -> Result<(), UserError> {
        let running = find_started_project().map(|project| project.url);
        self.check_target(running.as_deref(), &|name| std::env::var(name).ok())
    }

    fn check_target(
        &self,
        project_url: Option<&str>,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), UserError> {
        let Some(project_url) = project_url else { return Ok(()) };
        if self.local || !self.url.is_empty() {
            return Ok(());
        }
        for url in self.list_urls(env) {
            let url = base_url(&url)?;
            if url.replace("//localhost:", "//127.0.0.1:") != project_url {
                let what =
                    format!("this project's node is running, but {URL_VARIABLE} names {url}");
                let remedy = "pass --local for the project's node, or --url for the cluster";
                return Err(UserError::usage(what).remedy(remedy));
            }
        }
        Ok(())
    }

    /// A token in the environment is probably a cluster's, so it is ignored with the URL.
    fn of_started_project(&self) -> Result<Options, UserError> {
        let RunningProject { url, service_key, .. } = find_started_project().ok_or_else(|| {
            UserError::unavailable("--local needs a running project").remedy("run `aerodb start`")
        })?;
        let token = Secret::new(self.token.as_deref().unwrap_or(&service_key));
        let timeout = self.request_timeout.unwrap_or(TIMEOUT);
        Ok(Options {
            attempt_timeout: timeout.max(QUERY_TIME + QUERY_WAIT),
            refused_timeout: self.request_timeout.unwrap_or(REFUSED_PATIENCE),
            ..Options::plain(vec![url], Some(token), timeout)
        })
    }

    /// The node that `settings` describe. Its service key is for that node only; with another key
    /// the usual ports are looked at, too, as long as nothing but HTTP is spoken.
    fn of_this_machine(
        &self,
        settings: &LocalSettings,
        token: Option<Secret>,
    ) -> Result<Options, UserError> {
        let (node, has_token) = (settings.node()?, token.is_some());
        let token = token.or_else(|| settings.service_key());
        let mut options = Options::local(&node, token, TIMEOUT);
        if self.config.is_none() && !node.is_secure() && (has_token || options.token.is_none()) {
            let usual = URLS_DEFAULT.iter().filter(|url| **url != node.url);
            options.urls.extend(usual.map(|url| (*url).to_owned()));
        }
        Ok(options)
    }

    fn token(&self, env: &dyn Fn(&str) -> Option<String>) -> Result<Option<Secret>, UserError> {
        if let Some(token) = &self.token {
            return Ok(Some(Secret::new(token)));
        }
        if let Some(path) = &self.token_file {
            return Secret::from_file(path).map(Some);
        }
        let from_env = ["AERODB_TOKEN", "AERODB_SERVICE_KEY"].into_iter().filter_map(env);
        Ok(from_env.map(|token| Secret::new(&token)).find(|token| !token.expose().is_empty()))
    }
}

/// The node of `aerodb start` in the project of the working directory.
fn find_started_project() -> Option<RunningProject> {
    StateDirectory::of(&find_project_directory()?).read_running()
}

/// Checks a URL and brings it into the form `http://host:port` or `https://host:port`, to which a
/// path is added.
fn base_url(text: &str) -> Result<String, UserError> {
    let wrong = |why: &str| {
        // Omit any credentials, even if the URL does not parse.
        let shown = text.rsplit_once('@').map_or(text, |(_, host)| host);
        UserError::usage(format!("invalid node URL '{shown}'"))
            .why(why)
            .remedy("use a URL such as http://127.0.0.1:7401")
    };
    let full = if text.contains("://") { text.to_owned() } else { format!("http://{text}") };
    let url = reqwest::Url::parse(&full).map_err(|error| wrong(&error.to_string()))?;
    if !["http", "https"].contains(&url.scheme()) {
        return Err(wrong("the scheme must be http or https"));
    }
    if url.host_str().is_none_or(str::is_empty) || url.query().is_some() || url.fragment().is_some()
    {
        return Err(wrong("the URL must have a host and no query string or fragment"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err(wrong(
            "the URL must not contain credentials; pass the token with --token or AERODB_TOKEN",
        ));
    }
    Ok(url.as_str().trim_end_matches('/').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn args() -> ConnectArgs {
        ConnectArgs {
            url: Vec::new(),
            local: false,
            config: None,
            token: None,
            token_file: None,
            ca: None,
            request_timeout: None,
        }
    }

    #[test]
    fn urls_have_a_default_and_one_form() {
        let none = |_: &str| None;
        assert_eq!(args().options(&none).unwrap().urls, URLS_DEFAULT);
        let given =
            ConnectArgs { url: vec!["127.0.0.1:1".into(), "https://h:2/".into()], ..args() };
        assert_eq!(given.options(&none).unwrap().urls, ["http://127.0.0.1:1", "https://h:2"]);
        for wrong in ["http://", "http://u:p@h:1", "http://h:1?x=1", "ftp://h"] {
            let given = ConnectArgs { url: vec![wrong.into()], ..args() };
            assert!(given.options(&none).is_err(), "{wrong}");
        }
    }

    #[test]
    fn url_variable_is_named_unless_a_flag_overrides_it() {
        let env = |name: &str| (name == URL_VARIABLE).then(|| "a:1,b:2".to_owned());
        let options = args().options(&env).unwrap();
        assert_eq!(options.urls, ["http://a:1", "http://b:2"]);
        assert_eq!(options.url_variable, Some(URL_VARIABLE));
        let flagged = ConnectArgs::for_url("a:1,b:2", None, None);
        assert_eq!(flagged.options(&env).unwrap().url_variable, None);
    }

    #[test]
    fn url_variable_does_not_override_a_running_project() {
        let project = Some("http://127.0.0.1:54321");
        let is_accepted = |args: ConnectArgs, project: Option<&str>, variable: &str| {
            args.check_target(project, &|_| Some(variable.to_owned())).is_ok()
        };
        let cluster = "https://db.example";
        assert!(!is_accepted(args(), project, cluster));
        assert!(is_accepted(args(), None, cluster));
        assert!(is_accepted(args(), project, ""));
        assert!(is_accepted(args(), project, "localhost:54321"));
        assert!(is_accepted(ConnectArgs { local: true, ..args() }, project, cluster));
        assert!(is_accepted(ConnectArgs::for_url(cluster, None, None), project, cluster));
    }

    /// Another host must never see the key that a configuration has.
    #[test]
    fn service_key_of_a_configuration_is_for_its_node_only() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("aerodb.toml");
        let settings = "http_addr = '0.0.0.0:7411'\nservice_key = 'from-the-configuration'";
        std::fs::write(&file, settings).unwrap();
        let options = |url: &[&str], env: &dyn Fn(&str) -> Option<String>| {
            let url = url.iter().map(|url| (*url).to_owned()).collect();
            let found = ConnectArgs { url, config: Some(file.clone()), ..args() }.options(env);
            let Options { urls, token, .. } = found.unwrap();
            (urls.join(","), token.map(|token| token.expose().to_owned()))
        };
        let (own, key) = ("http://127.0.0.1:7411".to_owned(), "from-the-configuration".to_owned());
        assert_eq!(options(&[], &|_| None), (own.clone(), Some(key)));
        assert_eq!(options(&["http://db9:7400"], &|_| None), ("http://db9:7400".into(), None));
        let given = |name: &str| (name == "AERODB_TOKEN").then(|| "given".to_owned());
        assert_eq!(options(&[], &given), (own, Some("given".into())));
    }

    #[test]
    fn request_timeout_is_longer_than_the_query_timeout_of_a_node() {
        let seconds = Duration::from_secs;
        let check = |request_timeout, time, expected: Duration| {
            let client = ConnectArgs { request_timeout, ..args() }.query_client(time).unwrap();
            assert_eq!(
                (client.options.timeout, client.options.attempt_timeout),
                (expected, expected)
            );
        };
        check(None, None, seconds(45));
        check(None, Some(seconds(300)), seconds(315));
        check(Some(seconds(5)), Some(seconds(300)), seconds(5));
    }

    #[test]
    fn token_comes_from_flags_or_environment() {
        let env = |name: &str| match name {
            "AERODB_TOKEN" => Some("from-token".to_owned()),
            "AERODB_SERVICE_KEY" => Some("from-key".to_owned()),
            _ => None,
        };
        let token = |args: ConnectArgs, env: &dyn Fn(&str) -> Option<String>| {
            args.options(env).unwrap().token.map(|token| token.expose().to_owned())
        };
        assert_eq!(token(args(), &env).as_deref(), Some("from-token"));
        assert_eq!(
            token(args(), &|name| env(name).filter(|t| t == "from-key")).as_deref(),
            Some("from-key")
        );
        assert_eq!(
            token(ConnectArgs { token: Some("flag".into()), ..args() }, &env).as_deref(),
            Some("flag")
        );
        assert_eq!(token(args(), &|_| None), None);
        assert!(
            !format!("{:?}", args().options(&env).unwrap()).contains("from-token"),
            "never shown"
        );
    }
}
