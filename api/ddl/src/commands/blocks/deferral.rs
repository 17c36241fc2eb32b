//! Finds the parts of a block that only concern rows. They cannot run while the block is planned,
//! so each is replaced by a marker, and runs later on the leader.
//!
//! A part is a series of statements that reads or writes tables, has no definitions, reads no
//! catalog, and assigns no variable that the rest of the block reads.

use std::collections::BTreeSet;
use std::ops::Range;

use aerodb_sql::SqlResult;

use crate::syntax::cursor::{StatementCursor, exceed};
use crate::syntax::tokens::{SqlToken, TokenCursor, tokenize};
use crate::system_catalog::uses_catalog;

/// The function that a marker calls, with the index of its part.
pub(super) const MARKER: &str = "aerodb_deferred";
/// The nesting of blocks, conditions and loops.
const BLOCK_DEPTH_MAX: usize = 64;
/// The first words of definitions.
const DEFINITION_VERBS: [&str; 8] =
    ["create", "alter", "drop", "grant", "revoke", "comment on", "notify pgrst", "analyze"];
/// The first words of statements that always concern rows.
const ROW_VERBS: [&str; 9] =
    ["insert", "update", "delete", "merge", "truncate", "refresh", "call", "perform", "execute"];
/// The variable that also stands for `ROW_COUNT`.
const FOUND: &str = "found";
/// The target of `RETURN`, among those of `EXIT` and `CONTINUE`. The innermost loop is "".
const BLOCK_END: &str = " ";

type NameSet = BTreeSet<String>;

/// The app's functions, by name.
#[derive(Default)]
pub(crate) struct KnownFunctions {
    pub(crate) all: NameSet,
    /// Those that execute definitions.
    pub(crate) defining: NameSet,
}

impl KnownFunctions {
    pub(crate) fn calls_defining(&self, tokens: TokenCursor<'_>) -> bool {
        tokens.calls().any(|call| self.defining.contains(&call.name))
    }

    /// Whether SQL calls a function that may read or write rows.
    pub(crate) fn calls_any(&self, tokens: TokenCursor<'_>) -> bool {
        tokens.calls().any(|call| {
            call.schema.is_some_and(|it| it != "pg_catalog")
                || self.all.contains(&call.name)
                || ["nextval", "setval"].contains(&call.name.as_str())
        })
    }
}

/// A statement, with what it and the statements inside it do.
#[derive(Default)]
struct BlockNode {
    /// Its bytes, with the semicolon.
    range: Range<usize>,
    lists: Vec<Vec<BlockNode>>,
    /// The bytes of its `EXCEPTION` clause.
    handlers: Option<Range<usize>>,
    is_loop: bool,
    /// Whether it has a definition or a loop, which an error would undo or end.
    has_sequels: bool,
    is_notice: bool,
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

/// Whether a statement is a definition.
pub(super) fn starts_definition(mut tokens: TokenCursor<'_>) -> bool {
    tokens.eat_any(&DEFINITION_VERBS) && !tokens.eat_any(&[":", "="])
}

fn is_definition_text(text: &str) -> bool {
    let tokens = tokenize(text);
    starts_definition(TokenCursor(&tokens)) || TokenCursor(&tokens).starts_with("do")
}

/// Whether a statement is an `EXECUTE` whose string is not visibly a data statement.
fn may_execute_definition(mut tokens: TokenCursor<'_>) -> bool {
    if !tokens.eat("execute") || tokens.contains("into") || tokens.contains("using") {
        return false;
    }
    tokens.eat("format (");
    let first = TokenCursor(tokens.0.get(..1).unwrap_or_default()).literals().next();
    first.is_none_or(|text| {
        !TokenCursor(&tokenize(text)).eat_any(&ROW_VERBS)
            && !TokenCursor(&tokenize(text)).eat_any(&["select", "with"])
    })
}

/// Whether a body has a definition, or a string that it may execute as one.
pub(crate) fn has_definitions(body: TokenCursor<'_>) -> bool {
    let starts = |mut at: TokenCursor<'_>| {
        at.eat_any(&["begin", "then", "else", "loop", ";"]) && starts_definition(at)
    };
    body.positions().any(starts)
        || (body.contains("execute") && body.literals().any(is_definition_text))
}

/// The variables that a simple statement or the head of a loop assigns.
fn list_targets(tokens: TokenCursor<'_>) -> Vec<String> {
    let mut at = tokens;
    if at.eat_any(&["for", "foreach"]) {
        return at.take_until(&["in"]).names();
    }
    if at.eat_any(&["get diagnostics", "get current diagnostics", "get stacked diagnostics"]) {
        return at.names();
    }
    if let Some(name) = at.name()
        && !["select", "return", "perform", "execute", "if", "elsif", "while"].contains(&name)
        && at.eat_any(&[": =", "=", "[", "."])
    {
        return vec![name.to_owned()];
    }
    let mut targets = Vec::new();
    for pair in
        tokens.positions().filter(|it| !it.starts_with("insert") && !it.starts_with("merge"))
    {
        let mut at = TokenCursor(&pair.0[1..]);
        let mut has_next = at.eat("into");
        at.eat("strict");
        while has_next && let Some(name) = at.qualified_name() {
            targets.push(name.schema.unwrap_or(name.name));
            has_next = at.eat(",");
        }
    }
    targets
}

/// The names that `list` may read before it assigns them, if `live` are read after it.
fn list_live(list: &[BlockNode], mut live: NameSet) -> NameSet {
    for node in list.iter().rev() {
        live.retain(|name| !node.overwrites.contains(name));
        live.extend(node.reads.iter().cloned());
    }
    live
}

struct BlockReader<'t> {
    cursor: StatementCursor<'t>,
    functions: &'t KnownFunctions,
}

impl<'t> BlockReader<'t> {
    /// Reads the part of a statement before `stop`, and notes in `node` what it does.
    fn read_fragment(&mut self, node: &mut BlockNode, stop: &str) -> TokenCursor<'t> {
        let start = self.cursor.tokens.0;
        if !self.cursor.is_at(stop) {
            self.cursor.take_until(&[stop]);
        }
        let tokens = TokenCursor(&start[..start.len() - self.cursor.tokens.0.len()]);
        let is_dynamic = tokens.contains("execute");
        let executes_definition = may_execute_definition(tokens);
        let defines = starts_definition(tokens)
            || executes_definition
            || self.functions.calls_defining(tokens);
        node.has_sequels |= defines || stop == "loop";
        node.needs_planner |= defines
            || uses_catalog(tokens)
            || (is_dynamic && tokens.literals().any(|it| uses_catalog(TokenCursor(&tokenize(it)))));
        let reads_table = tokens
            .after_each("from")
            .chain(tokens.after_each("join"))
            .any(|mut at| at.qualified_name().is_some() && !at.starts_with("("));
        node.touches_rows |= is_dynamic
            || reads_table
            || ROW_VERBS.iter().any(|verb| tokens.starts_with(verb))
            || self.functions.calls_any(tokens);
        if starts_definition(tokens) {
            return tokens;
        }
        let mut names: Vec<_> = tokens.0.iter().filter_map(SqlToken::name).collect();
        let targets = if matches!(stop, ";" | "loop") { list_targets(tokens) } else { Vec::new() };
        let is_partial = tokens.0.get(1).is_some_and(|it| it.is(".") || it.is("["));
        for target in targets.iter().filter(|_| !is_partial) {
            if let Some(at) = names.iter().position(|name| name == target) {
                names.swap_remove(at);
            }
        }
        let names = names.into_iter().map(|name| if name == "row_count" { FOUND } else { name });
        node.reads.extend(names.map(str::to_owned));
        node.assigns.extend(targets);
        tokens
    }

    fn read_simple(&mut self, node: &mut BlockNode) {
        let mut tokens = self.read_fragment(node, ";");
        if ROW_VERBS.iter().chain(&["select", "with"]).any(|verb| tokens.starts_with(verb)) {
            node.assigns.insert(FOUND.to_owned());
        }
        node.overwrites.clone_from(&node.assigns);
        if tokens.eat("return") {
            node.jumps.insert(BLOCK_END.to_owned());
        } else if tokens.eat_any(&["exit", "continue"]) {
            node.jumps.insert(tokens.name().filter(|it| *it != "when").unwrap_or("").to_owned());
        } else if tokens.eat("raise")
            && tokens.eat_any(&["notice", "warning", "info", "log", "debug"])
        {
            node.is_notice = true;
            node.reads.clear();
        }
    }

    fn read_declarations(&mut self, node: &mut BlockNode) -> SqlResult<()> {
        while !self.cursor.eat("begin") {
            if self.cursor.eat("declare") {
                continue;
            }
            self.cursor.read_name()?;
            self.cursor.eat("constant");
            self.read_fragment(node, ";");
            self.cursor.expect(";")?;
        }
        Ok(())
    }

    /// Reads `WHEN ... THEN` or `ELSIF ... THEN` with their statements, and `ELSE`.
    fn read_branches(&mut self, node: &mut BlockNode, depth: usize) -> SqlResult<()> {
        while self.cursor.eat_any(&["if", "elsif", "elseif", "when"]).is_some() {
            self.read_fragment(node, "then");
            self.cursor.expect("then")?;
            node.lists.push(self.read_list(depth)?);
        }
        if self.cursor.eat("else") {
            node.lists.push(self.read_list(depth)?);
        }
        Ok(())
    }

    fn read_list(&mut self, depth: usize) -> SqlResult<Vec<BlockNode>> {
        if depth > BLOCK_DEPTH_MAX {
            return Err(exceed("block_depth_max", BLOCK_DEPTH_MAX));
        }
        let ends = ["end", "else", "elsif", "elseif", "when", "exception"];
        let mut list = Vec::new();
        while !self.cursor.is_done() && !ends.iter().any(|end| self.cursor.is_at(end)) {
            list.push(self.read_statement(depth + 1)?);
        }
        Ok(list)
    }

    fn read_statement(&mut self, depth: usize) -> SqlResult<BlockNode> {
        let (start, mut node, mut label) = (self.cursor.offset(), BlockNode::default(), None);
        if self.cursor.eat("< <") {
            label = Some(self.cursor.read_name()?);
            self.cursor.expect("> >")?;
        }
        let is_at = |words: &[&str]| words.iter().any(|word| self.cursor.is_at(word));
        if is_at(&["declare", "begin"]) {
            self.read_declarations(&mut node)?;
            node.lists.push(self.read_list(depth)?);
            let clause = self.cursor.offset();
            if self.cursor.eat("exception") {
                self.read_branches(&mut node, depth)?;
                node.handlers = Some(clause..self.cursor.offset());
            }
        } else if is_at(&["loop", "while", "for", "foreach"]) {
            self.read_fragment(&mut node, "loop");
            self.cursor.expect("loop")?;
            node.is_loop = true;
            node.lists.push(self.read_list(depth)?);
        } else if is_at(&["if", "case"]) {
            if self.cursor.eat("case") {
                self.read_fragment(&mut node, "when");
            }
            self.read_branches(&mut node, depth)?;
        } else {
            self.read_simple(&mut node);
        }
        if !node.lists.is_empty() {
            self.cursor.expect("end")?;
            self.cursor.eat_any(&["if", "case", "loop"]);
            self.cursor.tokens.name();
        }
        node.range = start..self.cursor.offset() + 1;
        if !self.cursor.is_done() {
            self.cursor.expect(";")?;
        }
        let loop_variables = node.assigns.clone();
        for list in &node.lists {
            node.reads.extend(list_live(list, NameSet::new()).difference(&loop_variables).cloned());
            for inner in list {
                node.needs_planner |= inner.needs_planner;
                node.touches_rows |= inner.touches_rows;
                node.has_sequels |= inner.has_sequels;
                node.assigns.extend(inner.assigns.iter().cloned());
                node.jumps.extend(inner.jumps.iter().cloned());
            }
        }
        let is_loop = node.is_loop;
        node.jumps.retain(|it| Some(it) != label.as_ref() && !(is_loop && it.is_empty()));
        Ok(node)
    }
}

/// A block whose parts that concern rows are replaced by markers.
#[derive(Default)]
pub(super) struct DividedBlock {
    pub(super) body: String,
    /// The statements of each part, with their semicolons.
    pub(super) parts: Vec<Vec<String>>,
}

#[derive(Default)]
struct BlockDivider<'n> {
    /// Each with the `EXCEPTION` clause that moves with it.
    parts: Vec<(&'n [BlockNode], Option<Range<usize>>)>,
    notices: Vec<&'n BlockNode>,
}

impl<'n> BlockDivider<'n> {
    /// `live` are the names that are read after `list`. Nothing runs after it if it `is_last`.
    fn divide_list(&mut self, list: &'n [BlockNode], mut live: NameSet, is_last: bool) {
        let mut end = list.len();
        for (at, node) in list.iter().enumerate().rev() {
            let can_return = is_last && end == list.len();
            let jumps_out = node.jumps.iter().any(|it| !can_return || it != BLOCK_END);
            if !node.needs_planner && !jumps_out && node.assigns.is_disjoint(&live) {
                continue;
            }
            self.add_series(&list[at + 1..end]);
            live = list_live(&list[at + 1..end], live);
            self.divide_node(node, &live, is_last && at + 1 == list.len());
            (live, end) = (list_live(&list[at..=at], live), at);
        }
        self.add_series(&list[..end]);
    }

    fn divide_node(&mut self, node: &'n BlockNode, live: &NameSet, is_last: bool) {
        for (at, list) in node.lists.iter().enumerate() {
            let (mut after, known) = (live.clone(), self.parts.len());
            if node.is_loop {
                after.extend(list_live(list, node.reads.clone()));
                after.extend(node.reads.iter().cloned());
            }
            let handlers = node.lists[1..].iter().filter(|_| node.handlers.is_some());
            after.extend(handlers.flat_map(|handler| list_live(handler, NameSet::new())));
            self.divide_list(list, after, is_last && !node.is_loop);
            let mut handlers = node.lists[1..].iter().flatten();
            let can_move = |it: &BlockNode| !it.needs_planner && it.assigns.is_disjoint(live);
            if let [(_, clause @ None)] = &mut self.parts[known..]
                && at == 0
                && !node.has_sequels
                && handlers.all(|it| can_move(it) && (is_last || it.jumps.is_empty()))
            {
                clause.clone_from(&node.handlers);
            }
        }
    }

    fn add_series(&mut self, series: &'n [BlockNode]) {
        let first = series.iter().position(|node| node.touches_rows).unwrap_or(series.len());
        self.parts.extend(Some((&series[first..], None)).filter(|part| !part.0.is_empty()));
        let mut unread: Vec<_> = series[..first].iter().collect();
        while let Some(node) = unread.pop() {
            self.notices.extend(Some(node).filter(|it| it.is_notice));
            unread.extend(node.lists.iter().flatten());
        }
    }
}

/// Replaces the parts of `body` that concern rows. Lines keep their numbers.
pub(super) fn divide_block(body: &str, functions: &KnownFunctions) -> SqlResult<DividedBlock> {
    let tokens = tokenize(body);
    let mut reader = BlockReader { cursor: StatementCursor::new(body, &tokens), functions };
    if reader.cursor.eat("# variable_conflict") {
        reader.cursor.read_name()?;
    }
    let (block, mut divider) = (reader.read_statement(0)?, BlockDivider::default());
    divider.divide_node(&block, &NameSet::new(), true);
    let mut edits: Vec<(Range<usize>, String)> = Vec::new();
    let mut divided = DividedBlock::default();
    let mut unknown = BTreeSet::new();
    for (index, (part, handlers)) in divider.parts.iter().enumerate() {
        let range = part[0].range.start..part[part.len() - 1].range.end;
        // Unlike PERFORM, this leaves FOUND as it is.
        edits.push((range, format!("if {MARKER}({index}) then end if;")));
        let read = |node: &BlockNode| body.get(node.range.clone()).unwrap_or_default().to_owned();
        let mut statements: Vec<_> = part.iter().map(read).collect();
        if let Some(clause) = handlers.clone() {
            statements = vec![format!("begin {}\n{}\nend;", statements.join("\n"), &body[clause])];
        }
        divided.parts.push(statements);
        unknown.extend(part.iter().flat_map(|node| &node.assigns).map(String::as_str));
    }
    for notice in divider.notices {
        let tokens = tokenize(body.get(notice.range.clone()).unwrap_or_default());
        if tokens.iter().filter_map(SqlToken::name).any(|name| unknown.contains(name)) {
            edits.push((notice.range.clone(), "null;".to_owned()));
        }
    }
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
