//! The order in which documents that reference each other can be deleted.

/// Returns the strongly connected components that are reachable from `starts`, each after all
/// those that it has edges to. This is Tarjan's algorithm, without recursion because a chain of
/// references can have any length.
pub(super) fn order_components(
    edges: &[Vec<usize>],
    starts: impl Iterator<Item = usize>,
) -> Vec<Vec<usize>> {
    const UNVISITED: usize = 0;
    const FINISHED: usize = usize::MAX;
    // For an open node, the lowest height on `open` that it is known to reach.
    let mut lowest = vec![UNVISITED; edges.len()];
    let mut open: Vec<usize> = Vec::new();
    let mut components = Vec::new();
    for start in starts {
        if lowest[start] != UNVISITED {
            continue;
        }
        open.push(start);
        lowest[start] = open.len();
        // Each node of the current path, with its height and its next edge.
        let mut path = vec![(start, open.len(), 0_usize)];
        while let Some((node, height, edge)) = path.pop() {
            match edges[node].get(edge) {
                Some(&next) if lowest[next] == UNVISITED => {
                    open.push(next);
                    lowest[next] = open.len();
                    // The edge is examined again once `next` has been searched.
                    path.extend([(node, height, edge), (next, open.len(), 0)]);
                }
                Some(&next) => {
                    lowest[node] = lowest[node].min(lowest[next]);
                    path.push((node, height, edge + 1));
                }
                None if lowest[node] == height => {
                    let component: Vec<usize> = open.drain(height - 1..).rev().collect();
                    for &member in &component {
                        lowest[member] = FINISHED;
                    }
                    components.push(component);
                }
                None => {}
            }
        }
    }
    components
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deletion_order_has_leaves_first_and_cycles_together() {
        // 1, 2 and 3 form a cycle, 4 references itself, and 5 has two parents.
        let edges = [vec![1, 5], vec![2], vec![3, 4], vec![1], vec![4, 5], vec![]];
        assert_eq!(order_components(&edges, 0..6), [vec![5], vec![4], vec![3, 2, 1], vec![0]]);
    }

    #[test]
    fn deletion_order_follows_chains_of_any_length() {
        let mut edges: Vec<Vec<usize>> = (1..100_000).map(|next| vec![next]).collect();
        edges.push(Vec::new());
        let order = order_components(&edges, 0..edges.len());
        assert!(order.into_iter().eq((0..100_000_usize).rev().map(|node| vec![node])));
    }
}
