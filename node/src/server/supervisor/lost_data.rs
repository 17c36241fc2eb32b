//! Data folders that are gone from a local cluster: a user has deleted them. What the nodes can do
//! then depends on how many have their data still.

use std::path::Path;

use super::plan::{self, ClusterLayout};

/// Nodes whose data folders are gone.
#[derive(Debug)]
pub(crate) struct LostData {
    /// Their ids, one at least.
    lost: Vec<u16>,
    /// How many nodes the cluster has.
    nodes: u16,
}

impl LostData {
    /// `None`: all data is there, or there has been none yet.
    pub(super) fn find(layout: &ClusterLayout, dir: &Path) -> Option<Self> {
        let is_lost = |id: &u16| {
            let data = plan::data_dir(&plan::node_dir(dir, *id));
            layout.initialised && matches!(data.try_exists(), Ok(false))
        };
        let lost: Vec<u16> = layout.ids().filter(is_lost).collect();
        (!lost.is_empty()).then_some(Self { lost, nodes: layout.nodes })
    }

    /// Whether no node has its data: they begin a new cluster.
    pub(super) fn is_all(&self) -> bool {
        self.lost.len() == usize::from(self.nodes)
    }

    /// Whether a majority has its data: the others get theirs from it.
    fn leaves_majority(&self) -> bool {
        self.lost.len() * 2 < usize::from(self.nodes)
    }

    /// Whether nodes that are started now get ready. A node without data does not vote before it
    /// has learned from a leader.
    pub(crate) fn can_start(&self) -> bool {
        self.is_all() || self.leaves_majority()
    }

    /// What happened and what to do, while no node runs.
    pub(crate) fn while_stopped(&self) -> String {
        let gone = self.gone();
        if self.is_all() {
            return format!(
                "{gone}: the next start creates a new cluster without the old documents"
            );
        }
        if self.leaves_majority() {
            return format!("{gone}: the next start copies the data from the other nodes");
        }
        format!(
            "{gone}, and too few nodes have data to form a quorum: restore the directories, or \
             choose another directory with --dir"
        )
    }

    /// What happened and what to do, while the nodes run.
    pub(crate) fn while_running(&self) -> String {
        let gone = self.gone();
        match self.leaves_majority() {
            true => format!(
                "{gone} while the nodes are running: restart the nodes to copy the data from the \
                 other nodes"
            ),
            false => format!(
                "{gone} while the nodes are running, and the documents will be lost: run `aerodb \
                 backup create` before you stop the nodes"
            ),
        }
    }

    fn gone(&self) -> String {
        let ids: Vec<String> = self.lost.iter().map(u16::to_string).collect();
        match &*ids {
            [id] => format!("the data directory of node {id} is missing"),
            [first @ .., last] => {
                format!("the data directories of nodes {} and {last} are missing", first.join(", "))
            }
            [] => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_data_folders_are_named_with_what_to_do() {
        let folder = tempfile::tempdir().unwrap();
        let layout = |initialised| ClusterLayout {
            nodes: 3,
            http_port: 7401,
            peer_port: 7501,
            postgres_port: None,
            initialised,
        };
        let data = |id| plan::data_dir(&plan::node_dir(folder.path(), id));
        let find = || LostData::find(&layout(true), folder.path());
        assert!(LostData::find(&layout(false), folder.path()).is_none(), "a new cluster");

        let all = find().unwrap();
        assert!(all.can_start() && all.is_all());
        let said = all.while_stopped();
        assert!(
            said.starts_with("the data directories of nodes 1, 2 and 3 are missing: "),
            "{said}"
        );

        std::fs::create_dir_all(data(3)).unwrap();
        let most = find().unwrap();
        assert!(!most.can_start());
        let said = most.while_stopped();
        assert!(said.starts_with("the data directories of nodes 1 and 2 are missing, "), "{said}");
        assert!(most.while_running().contains("aerodb backup create"));

        std::fs::create_dir_all(data(1)).unwrap();
        let one = find().unwrap();
        assert!(one.can_start() && !one.is_all());
        let said = one.while_stopped();
        assert!(said.starts_with("the data directory of node 2 is missing: "), "{said}");

        std::fs::create_dir_all(data(2)).unwrap();
        assert!(find().is_none());
    }
}
