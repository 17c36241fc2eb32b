//! A simple reference implementation of AeroDB for property-based tests. It stores documents in
//! maps and evaluates every filter, index and schema with a full scan. The crate also generates
//! random, shrinkable sequences of operations. It depends on neither the engine nor HTTP; the
//! tests of both compare their results with it.

mod filter;
mod generate;
mod model;
mod op;
mod schema;
mod update;
mod value;

pub use filter::matches;
pub use generate::{FILTERS, IDS, sequence};
pub use model::{DatabaseModel, ExpectedDocument, ModelResult, OperationResponse};
pub use op::{
    DocumentAction, DocumentOperation, DocumentPrecondition, IndexDefinition, ModelOperation,
    pieces,
};

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// Revisions count what changed, and a refusal leaves no trace.
        #[test]
        fn refused_operations_change_nothing(ops in sequence(40)) {
            let mut model = DatabaseModel::new(7);
            for op in &ops {
                let before = (model.revision(), format!("{model:?}"));
                let done = model.play(op);
                let settled = u64::from(done.changed) + u64::from(done.settles.is_some());
                prop_assert_eq!(model.revision(), before.0 + settled);
                if matches!(done.answer, OperationResponse::Refused(_)) {
                    prop_assert_eq!(format!("{model:?}"), before.1);
                }
            }
        }
    }
}
