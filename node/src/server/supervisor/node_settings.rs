//! Settings that all nodes of a local cluster share. Each program hands them on as flags: the
//! supervisor in the background to its nodes, too.

use clap::Args;

/// What a developer sets for the nodes of a local cluster.
#[derive(Clone, Debug, Default, Args)]
pub(crate) struct SharedNodeSettings {
    /// Allowed CORS origins, such as http://localhost:3000, or * for all
    #[arg(long, env = "AERODB_CORS_ORIGINS", value_name = "ORIGIN", value_delimiter = ',')]
    cors_origins: Option<Vec<String>>,
    /// Private networks that functions may connect to, such as 10.1.0.0/16 [default: none]
    #[arg(long, env = "AERODB_PRIVATE_NETWORKS", value_name = "RANGE", value_delimiter = ',')]
    private_networks: Option<Vec<String>>,
}

impl SharedNodeSettings {
    /// The flags of `aerodb cluster up` and `aerodb server` that say the same.
    pub(crate) fn flags(&self) -> Vec<String> {
        let all = [
            ("--cors-origins", &self.cors_origins),
            ("--private-networks", &self.private_networks),
        ];
        let given = all.into_iter().filter_map(|(flag, values)| {
            let values = values.as_ref()?.join(",");
            (!values.is_empty()).then(|| format!("{flag}={values}"))
        });
        given.collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_node_settings_are_handed_on_as_flags() {
        let list = |values: &[&str]| Some(values.iter().map(|&value| value.to_owned()).collect());
        let settings = SharedNodeSettings {
            cors_origins: list(&[""]),
            private_networks: list(&["127.0.0.1/32", "10.1.0.0/16"]),
        };
        assert_eq!(settings.flags(), ["--private-networks=127.0.0.1/32,10.1.0.0/16"]);
        assert!(SharedNodeSettings::default().flags().is_empty());
    }
}
