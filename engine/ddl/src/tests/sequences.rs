//! The bounds of sequences.

use super::*;
use crate::planning::StoredCatalog;

#[test]
fn a_sequence_keeps_its_maximum_unless_its_column_enforces_it() {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, "create table t (small smallint, large bigint)");
    for (options, expected) in [
        ("maxvalue 32767", Some(32_767)),
        ("as integer", Some(2_147_483_647)),
        ("as smallint owned by t.large", Some(32_767)),
        ("as smallint; alter sequence s owned by t.small", None),
        ("as smallint; alter sequence s as bigint", None),
    ] {
        let plan = try_plan(&stored, &format!("create sequence s {options}")).unwrap();
        let bounds = plan.definitions.unwrap().sequences[0].bounds;
        assert_eq!(bounds.map(|it| it.maximum), expected, "{options}");
    }
}
