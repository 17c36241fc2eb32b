//! A join in a form that does not depend on its written order, for cost-based planning.
//!
//! Columns that are equated with each other form an *equivalence class*, so `a.x = b.x AND b.x =
//! c.x` can also join `a` with `c`. A set of inputs is a bit mask of their positions. An input is
//! *placed* once it has been joined. The right side of a left join keeps its conditions in
//! `outer_on`, and is in no class.

use super::{optimize, reads_any};
use crate::plan::*;
use crate::value::SqlType;

/// A set of inputs.
pub(crate) type InputSet = u64;

/// A column of an equivalence class.
pub(crate) struct ClassMember {
    pub(crate) input: usize,
    pub(crate) column: BoundExpr,
}

/// The inputs of a join, and the conditions that link them.
pub(crate) struct JoinGraph {
    /// The join without the conditions in `classes` and `costly_filters`.
    pub(crate) group: JoinGroup,
    pub(crate) classes: Vec<Vec<ClassMember>>,
    /// The conditions on one input that run a subquery or a function for each row, with that input.
    /// They are tested where the join has few rows.
    pub(crate) costly_filters: Vec<(BoundExpr, usize)>,
    /// For each input, the other inputs that its conditions read.
    pub(crate) neighbors: Vec<InputSet>,
}

pub(crate) fn contains_input(set: InputSet, input: usize) -> bool {
    (set >> input) & 1 == 1
}

fn collect_inputs(inputs: impl Iterator<Item = usize>) -> InputSet {
    inputs.fold(0, |set, input| set | (1 << input))
}

impl JoinGraph {
    /// Sorts the conditions of `group` into equivalence classes, costly filters and the rest.
    /// `is_costly` tells whether a condition runs a subquery or function for each row of an input,
    /// given that input's slots.
    pub(crate) fn new(group: &JoinGroup, is_costly: impl Fn(&BoundExpr, &[usize]) -> bool) -> Self {
        let mut graph = Self {
            group: group.clone(),
            classes: Vec::new(),
            costly_filters: Vec::new(),
            neighbors: Vec::new(),
        };
        for (condition, inputs) in std::mem::take(&mut graph.group.conditions) {
            match inputs[..] {
                [input] if is_costly(&condition, &group.inputs[input].slots) => {
                    graph.costly_filters.push((condition, input));
                }
                [_, _] if let Some(members) = graph.find_members(&condition) => {
                    graph.merge_classes(members)
                }
                _ => graph.group.conditions.push((condition, inputs)),
            }
        }
        graph.neighbors =
            (0..group.inputs.len()).map(|input| graph.find_neighbors(input)).collect();
        graph
    }

    /// The two columns, if `condition` equates columns of inner-joined inputs.
    fn find_members(&self, condition: &BoundExpr) -> Option<Vec<ClassMember>> {
        if condition.kind != ExprKind::Compare(ValueComparison::EQUAL) {
            return None;
        }
        let find_member = |column: &BoundExpr| {
            let slot = column.as_slot()?;
            let input = self
                .group
                .inputs
                .iter()
                .position(|it| it.is_movable() && it.slots.contains(&slot))?;
            Some(ClassMember { input, column: column.clone() })
        };
        condition.operands.iter().map(find_member).collect()
    }

    /// Makes one class of `members` and all classes that share a column with them.
    fn merge_classes(&mut self, mut members: Vec<ClassMember>) {
        let overlaps = |class: &mut Vec<ClassMember>| {
            class.iter().any(|a| members.iter().any(|b| a.column == b.column))
        };
        let known: Vec<_> = self.classes.extract_if(.., overlaps).flatten().collect();
        members.extend(known);
        members.sort_by_key(|member| member.column.as_slot());
        members.dedup_by_key(|member| member.column.as_slot());
        self.classes.push(members);
    }

    /// The other inputs that share a class or condition with `input`, or that its `ON` clause
    /// reads.
    fn find_neighbors(&self, input: usize) -> InputSet {
        let inputs = &self.group.inputs;
        let by_class =
            self.classes.iter().map(|class| collect_inputs(class.iter().map(|it| it.input)));
        let by_condition =
            self.group.conditions.iter().map(|(_, read)| collect_inputs(read.iter().copied()));
        let sets = by_class.chain(by_condition).filter(|set| contains_input(*set, input));
        let is_read = |other: &usize| {
            inputs[input].outer_on.iter().flatten().any(|it| reads_any(it, &inputs[*other].slots))
        };
        let read_by_on_clause = collect_inputs((0..input).filter(is_read));
        let linked = sets.fold(read_by_on_clause, |all, set| all | set);
        linked & !(1 << input)
    }

    /// Whether `condition` reads an input other than `input`.
    fn reads_other_input(&self, condition: &BoundExpr, input: usize) -> bool {
        let mut inputs = self.group.inputs.iter().enumerate();
        inputs.any(|(other, it)| other != input && reads_any(condition, &it.slots))
    }

    /// The conditions that read only `input`, and can be tested before it is joined.
    pub(crate) fn list_local(&self, input: usize) -> Vec<&BoundExpr> {
        if let Some(on) = &self.group.inputs[input].outer_on {
            return on
                .iter()
                .filter(|it| !it.is_volatile() && !self.reads_other_input(it, input))
                .collect();
        }
        let local = self.group.conditions.iter().filter(|(_, inputs)| inputs[..] == [input]);
        local.map(|(condition, _)| condition).collect()
    }

    /// The equalities that the classes require when `input` is joined to the inputs in `placed`.
    /// The placed members of a class are already equal, so comparing with one of them suffices.
    pub(crate) fn list_equalities(&self, input: usize, placed: InputSet) -> Vec<BoundExpr> {
        let mut equalities = Vec::new();
        for class in &self.classes {
            let mut own = class.iter().filter(|member| member.input == input);
            let earlier = class.iter().find(|member| contains_input(placed, member.input));
            let Some(anchor) = earlier.or_else(|| own.next()) else { continue };
            for member in own {
                let operands = vec![member.column.clone(), anchor.column.clone()];
                let kind = ExprKind::Compare(ValueComparison::EQUAL);
                equalities.push(BoundExpr::new(kind, operands, SqlType::Bool));
            }
        }
        equalities
    }

    /// The conditions by which `input` is joined to `placed`, except those of the classes.
    pub(crate) fn list_linked(&self, input: usize, placed: InputSet) -> Vec<&BoundExpr> {
        if let Some(on) = &self.group.inputs[input].outer_on {
            return on.iter().filter(|it| self.reads_other_input(it, input)).collect();
        }
        // A condition applies when `input` is the only one of its inputs that is not yet placed.
        let linked = self.group.conditions.iter().filter(|(_, inputs)| {
            inputs.len() > 1 && collect_inputs(inputs.iter().copied()) & !placed == 1 << input
        });
        linked.map(|(condition, _)| condition).collect()
    }

    /// A plan for each input under its local conditions. A lateral input cannot be read alone, and
    /// counts as one row.
    pub(crate) fn plan_inputs(&self) -> Vec<PlanNode> {
        let plan_input = |(position, input): (usize, &JoinInput)| {
            if input.is_lateral {
                return PlanNode::Unit;
            }
            optimize(input.plan.clone(), self.list_local(position).into_iter().cloned().collect())
        };
        self.group.inputs.iter().enumerate().map(plan_input).collect()
    }

    /// The columns whose numbers of distinct values determine the size of the join.
    pub(crate) fn list_key_slots(&self) -> Vec<usize> {
        let on = self.group.inputs.iter().flat_map(|input| input.outer_on.iter().flatten());
        let members = self.classes.iter().flatten().map(|member| &member.column);
        members.chain(on.flat_map(|it| &it.operands)).filter_map(BoundExpr::as_slot).collect()
    }

    /// Builds the join in the order of `steps`.
    pub(crate) fn build_plan(mut self, steps: Vec<JoinStep>) -> PlanNode {
        let mut placed = 0;
        let mut conditions = Vec::new();
        for step in &steps {
            let equalities = self.list_equalities(step.input, placed);
            conditions.extend(equalities.into_iter().map(|it| (it, vec![step.input])));
            placed |= 1 << step.input;
        }
        conditions.append(&mut self.group.conditions);
        self.group.conditions = conditions;
        self.group.build_steps(steps)
    }
}
