//! Separates the data statements of a `DO` block from its DDL.
//!
//! The planner runs the block to learn which DDL it executes, but cannot write rows. So each run of
//! statements that only concerns rows (a *part*) is replaced by a placeholder call (a *marker*):
//!
//! ```text
//! before: alter table t add n int; update t set n = 1;
//! after:  alter table t add n int; if aerodb_deferred(0) then end if;
//! ```
//!
//! When the planner reaches a marker, it adds that part to the migration, to run later.
//!
//! A part has no DDL, reads no catalog, and assigns no *live* variable, which is one that the rest
//! of the block may read. Parts are therefore found backward, as in liveness analysis.

use std::collections::BTreeSet;
use std::ops::Range;

use aerodb_sql::{CodeFacts, CodeFeature, OutlineKind, SqlCatalog, SqlResult, StatementOutline};

use crate::system_catalog::uses_catalog;

/// The function that a marker calls, with the index of its part.
pub(super) const MARKER: &str = "aerodb_deferred";
/// PL/pgSQL's variable `FOUND`. The analysis treats a use of `ROW_COUNT` as a use of it.
const FOUND: &str = "found";
/// The pseudo-label to which `RETURN` jumps.
const BLOCK_END: &str = " ";
/// The pseudo-label to which an unlabeled `EXIT` or `CONTINUE` jumps.
const INNERMOST_LOOP: &str = "";

type NameSet = BTreeSet<String>;

/// Whether code calls a function that executes DDL.
pub(crate) fn calls_defining(facts: &CodeFacts, catalog: &SqlCatalog) -> bool {
    catalog.list_called_functions(facts).iter().any(|it| it.facts().has(CodeFeature::Definition))
}

/// Whether code calls a function that may read or write rows.
pub(super) fn calls_with_effects(facts: &CodeFacts, catalog: &SqlCatalog) -> bool {
    // Count calls into other schemas than `pg_catalog`, and the functions that change sequences.
    let is_stateful = facts.calls.iter().any(|call| {
        !call.can_mean("pg_catalog", &call.name) || matches!(&*call.name, "nextval" | "setval")
    });
    is_stateful || !catalog.list_called_functions(facts).is_empty()
}

/// A statement of the block, with the combined effects of itself and its nested statements.
#[derive(Default)]
struct BlockNode {
    /// Its bytes, with the semicolon.
    range: Range<usize>,
    /// The nested statement lists: branches, or a body followed by its exception handlers.
    lists: Vec<Vec<BlockNode>>,
    /// The bytes of its `EXCEPTION` clause.
    handlers: Option<Range<usize>>,
    is_loop: bool,
    /// Whether it contains DDL or a loop. A caught error would undo the DDL or end the loop, so its
    /// handlers cannot be deferred.
    has_ddl_or_loop: bool,
    /// The names that it prints, if it is a `RAISE NOTICE`.
    printed_names: NameSet,
    /// Whether it executes DDL or reads the catalog, and so cannot be deferred.
    needs_planner: bool,
    touches_rows: bool,
    /// The names that it may read before it assigns them.
    reads: NameSet,
    assigns: NameSet,
    /// The variables that it always assigns.
    overwrites: NameSet,
    /// The labels outside it to which it can jump.
    jumps: NameSet,
}

/// Returns the variables that are live before `list`, given those that are `live` after it.
fn list_live(list: &[BlockNode], mut live: NameSet) -> NameSet {
    for node in list.iter().rev() {
        live.retain(|name| !node.overwrites.contains(name));
        live.extend(node.reads.iter().cloned());
    }
    live
}

impl BlockNode {
    /// Describes `statement` without the statements that are nested in it.
    fn describe_head(statement: &StatementOutline, catalog: &SqlCatalog) -> Self {
        let StatementOutline { kind, facts, .. } = statement;
        let defines = *kind == OutlineKind::Definition || calls_defining(facts, catalog);
        let is_loop = matches!(kind, OutlineKind::Loop(_));
        let mut node = Self {
            range: statement.bytes.clone(),
            handlers: statement.handlers.clone(),
            is_loop,
            has_ddl_or_loop: defines || is_loop,
            needs_planner: defines || uses_catalog(facts),
            touches_rows: *kind == OutlineKind::Command
                || facts.has(CodeFeature::DynamicSql)
                || facts.relations().next().is_some()
                || calls_with_effects(facts, catalog),
            reads: facts.identifiers.clone(),
            assigns: statement.targets.clone(),
            ..Self::default()
        };
        match kind {
            OutlineKind::Command => node.assigns.extend([FOUND.to_owned()]),
            OutlineKind::Return => node.jumps.extend([BLOCK_END.to_owned()]),
            OutlineKind::Exit(label) => {
                node.jumps.extend([label.as_deref().unwrap_or(INNERMOST_LOOP).to_owned()])
            }
            // Printing a variable does not keep it live; `divide_block` removes such a notice.
            OutlineKind::Notice => node.printed_names = std::mem::take(&mut node.reads),
            _ => {}
        }
        // A statement with nested ones, such as a loop, may not perform its assignments.
        if statement.lists.is_empty() {
            node.overwrites.clone_from(&node.assigns);
        }
        node
    }

    fn describe(statement: &StatementOutline, catalog: &SqlCatalog) -> Self {
        let mut node = Self::describe_head(statement, catalog);
        for list in &statement.lists {
            let list: Vec<_> = list.iter().map(|inner| Self::describe(inner, catalog)).collect();
            let live = list_live(&list, NameSet::new());
            node.reads.extend(live.difference(&statement.targets).cloned());
            for inner in &list {
                node.needs_planner |= inner.needs_planner;
                node.touches_rows |= inner.touches_rows;
                node.has_ddl_or_loop |= inner.has_ddl_or_loop;
                node.assigns.extend(inner.assigns.iter().cloned());
                node.jumps.extend(inner.jumps.iter().cloned());
            }
            node.lists.push(list);
        }
        // A jump to this block or loop does not leave it.
        if let OutlineKind::Block(Some(label)) | OutlineKind::Loop(Some(label)) = &statement.kind {
            node.jumps.remove(label);
        }
        if node.is_loop {
            node.jumps.remove(INNERMOST_LOOP);
        }
        node
    }

    /// Returns the variables that are live after the nested `list`, given those that are `live`
    /// after this whole statement.
    fn list_live_after(&self, list: &[Self], live: &NameSet) -> NameSet {
        let mut live_after = live.clone();
        if self.is_loop {
            // The next iteration can read what this one assigns.
            live_after.extend(list_live(list, self.reads.clone()));
            live_after.extend(self.reads.iter().cloned());
        }
        if self.handlers.is_some() {
            // An exception handler can read what the body has assigned.
            for handler in &self.lists[1..] {
                live_after.extend(list_live(handler, NameSet::new()));
            }
        }
        live_after
    }

    /// Whether the exception handlers can run later, with the deferred part of the body. `is_last`
    /// says that nothing runs after this statement, so that a jump out of it skips nothing.
    fn can_defer_handlers(&self, live: &NameSet, is_last: bool) -> bool {
        let can_defer = |it: &Self| {
            !it.needs_planner && it.assigns.is_disjoint(live) && (is_last || it.jumps.is_empty())
        };
        !self.has_ddl_or_loop && self.lists[1..].iter().flatten().all(can_defer)
    }
}

/// A block whose parts that concern rows are replaced by markers.
#[derive(Default)]
pub(super) struct DividedBlock {
    pub(super) body: String,
    /// The statements of each part, with their semicolons.
    pub(super) parts: Vec<Vec<String>>,
    /// Whether what remains of the block reads `FOUND` or `ROW_COUNT`.
    pub(super) reads_row_count: bool,
}

/// Consecutive statements that one marker replaces.
struct DeferredPart<'n> {
    nodes: &'n [BlockNode],
    /// The bytes of the `EXCEPTION` clause that is deferred with them.
    handlers: Option<Range<usize>>,
}

#[derive(Default)]
struct BlockDivider<'n> {
    parts: Vec<DeferredPart<'n>>,
    /// The `RAISE NOTICE` statements that stay in the block and print variables.
    notices: Vec<&'n BlockNode>,
}

impl<'n> BlockDivider<'n> {
    /// Finds the parts in `list`. `live` has the variables that are read after it, and `is_last`
    /// says that nothing runs after it.
    fn divide_list(&mut self, list: &'n [BlockNode], mut live: NameSet, is_last: bool) {
        // Scan backward. `list[at + 1..end]` is the current series of deferrable statements.
        let mut end = list.len();
        for (at, node) in list.iter().enumerate().rev() {
            // A deferred `RETURN` ends only its part, which is correct only if nothing follows it.
            let can_return = is_last && end == list.len();
            let jumps_out = node.jumps.iter().any(|it| !can_return || it != BLOCK_END);
            if !node.needs_planner && !jumps_out && node.assigns.is_disjoint(&live) {
                continue;
            }
            // This statement must stay. It ends the series after it, but can contain parts itself.
            self.add_series(&list[at + 1..end]);
            live = list_live(&list[at + 1..end], live);
            self.divide_node(node, &live, is_last && at + 1 == list.len());
            live = list_live(&list[at..=at], live);
            end = at;
        }
        self.add_series(&list[..end]);
    }

    /// Finds the parts inside a statement that stays in the block.
    fn divide_node(&mut self, node: &'n BlockNode, live: &NameSet, is_last: bool) {
        for (list_index, list) in node.lists.iter().enumerate() {
            let parts_before = self.parts.len();
            self.divide_list(list, node.list_live_after(list, live), is_last && !node.is_loop);

            // If the body has exactly one part, it gets a copy of the handlers, so that they can
            // catch its errors when it runs. A part keeps the handlers of an inner block.
            let is_body = list_index == 0;
            if is_body
                && let [part] = &mut self.parts[parts_before..]
                && part.handlers.is_none()
                && node.can_defer_handlers(live, is_last)
            {
                part.handlers.clone_from(&node.handlers);
            }
        }
    }

    /// Defers `series` from its first statement that touches rows. Earlier ones stay in the block.
    fn add_series(&mut self, series: &'n [BlockNode]) {
        let first = series.iter().position(|node| node.touches_rows).unwrap_or(series.len());
        if first < series.len() {
            self.parts.push(DeferredPart { nodes: &series[first..], handlers: None });
        }
        let mut pending: Vec<_> = series[..first].iter().collect();
        while let Some(node) = pending.pop() {
            if !node.printed_names.is_empty() {
                self.notices.push(node);
            }
            pending.extend(node.lists.iter().flatten());
        }
    }
}

/// Replaces the parts of `body` that concern rows. Lines keep their numbers.
pub(super) fn divide_block(body: &str, catalog: &SqlCatalog) -> SqlResult<DividedBlock> {
    let outline = StatementOutline::parse_block(body)?;
    let block = BlockNode::describe(&outline, catalog);
    let mut divider = BlockDivider::default();
    let live_after_block = NameSet::new();
    let is_last = true;
    divider.divide_node(&block, &live_after_block, is_last);

    // Extract each part, and plan its replacement by a marker.
    let mut edits: Vec<(Range<usize>, String)> = Vec::new();
    let mut divided = DividedBlock::default();
    let mut deferred_variables = BTreeSet::new();
    for (index, DeferredPart { nodes: part, handlers }) in divider.parts.iter().enumerate() {
        let range = part[0].range.start..part[part.len() - 1].range.end;
        // Unlike PERFORM, this leaves FOUND as it is.
        edits.push((range, format!("if {MARKER}({index}) then end if;")));
        let read = |node: &BlockNode| body.get(node.range.clone()).unwrap_or_default().to_owned();
        let mut statements: Vec<_> = part.iter().map(read).collect();
        if let Some(clause) = handlers.clone() {
            statements = vec![format!("begin {}\n{}\nend;", statements.join("\n"), &body[clause])];
        }
        divided.parts.push(statements);
        deferred_variables.extend(part.iter().flat_map(|node| &node.assigns).map(String::as_str));
    }
    // A notice that prints the result of a deferred part would be wrong, so it is removed.
    for notice in divider.notices {
        if notice.printed_names.iter().any(|name| deferred_variables.contains(name.as_str())) {
            edits.push((notice.range.clone(), "null;".to_owned()));
        }
    }
    divided.reads_row_count = reads_row_count(&outline, &edits);

    // Apply the edits, keeping the line breaks of the replaced code.
    edits.sort_by_key(|(range, _)| range.start);
    let mut copied = 0;
    for (range, replacement) in edits {
        let Some((kept, replaced)) = body.get(copied..range.start).zip(body.get(range.clone()))
        else {
            continue;
        };
        divided.body.extend([kept, &replacement]);
        divided.body.extend(replaced.matches('\n'));
        copied = range.end;
    }
    divided.body.push_str(&body[copied..]);
    Ok(divided)
}

/// Whether a statement that none of `edits` replaces reads `FOUND` or `ROW_COUNT`.
fn reads_row_count(statement: &StatementOutline, edits: &[(Range<usize>, String)]) -> bool {
    let is_replaced = edits.iter().any(|(range, _)| range.contains(&statement.bytes.start));
    let mut inner = statement.lists.iter().flatten();
    !is_replaced
        && (statement.facts.identifiers.contains(FOUND)
            || inner.any(|it| reads_row_count(it, edits)))
}
