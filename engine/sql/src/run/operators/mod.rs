//! The operators, which run the nodes of a plan. `rows` dispatches to them.

pub(super) mod aggregate;
mod author_rows;
pub(super) mod copy_rows;
pub(super) mod cte;
pub(super) mod join;
pub(super) mod row_batch;
pub(super) mod row_table;
pub(super) mod rows;
pub(super) mod scan;
pub(super) mod search;
pub(super) mod semi_join;
pub(super) mod set_operations;
pub(super) mod sort;
pub(super) mod spill;
pub(super) mod subquery;
pub(super) mod subquery_lists;
pub(super) mod view;
pub(super) mod window;
