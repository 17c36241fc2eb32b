//! Tests name collisions between the collections that store tables. Both `shop.items` and
//! `public.shop_items` map to the collection `shop_items`, so the later table gets `shop_items_2`.

use aerodb_sql::base::sqlstate;

use super::*;

fn create_both(first: &str, second: &str) -> StoredCatalog {
    let mut stored = StoredCatalog::default();
    apply(&mut stored, &format!("create schema shop; create table {first} (id int primary key)"));
    let plan = apply(&mut stored, &format!("create table {second} (id int primary key)"));
    assert_eq!(plan.collections.len(), 1);
    assert_eq!(plan.collections[0].name, "shop_items_2");
    stored
}

#[test]
fn the_later_table_gets_a_numbered_collection_and_keeps_it() {
    for [first, second] in [["shop.items", "shop_items"], ["shop_items", "shop.items"]] {
        let mut stored = create_both(first, second);
        apply(&mut stored, &format!("drop table {first}"));
        let plan =
            apply(&mut stored, &format!("create table lines (item int references {second})"));
        assert_eq!(render_bodies(&plan, "lines").references[0]["collection"], "shop_items_2");

        let plan = apply(&mut stored, &format!("alter table {second} rename to goods"));
        let renamed = plan.collections.iter().find(|it| it.name.ends_with("goods")).unwrap();
        assert_eq!(renamed.renamed_from.as_deref(), Some("shop_items_2"));
    }
}

#[test]
fn files_name_the_collection() {
    let stored = create_both("shop.items", "shop_items");
    let tables = stored.collections.iter().filter_map(|it| it.table.as_ref());
    let mut scripts: Vec<_> = tables.map(render_table_file).collect();
    scripts.push(render_definitions_file(&stored.definitions));
    let plan = |content: &str| plan_files(&stored, &[SqlFile { name: "all", content }]);
    assert!(plan(&scripts.concat()).unwrap().collections.is_empty());
    scripts.reverse();
    assert!(plan(&scripts.concat()).unwrap().collections.is_empty());

    let ambiguous = scripts.concat().replace(" with (aerodb.collection = 'shop_items_2')", "");
    assert_eq!(plan(&ambiguous).unwrap_err().error.code, sqlstate::DUPLICATE_TABLE);
}

#[test]
fn a_named_collection_must_be_free_and_valid() {
    let stored = create_both("shop.items", "shop_items");
    for (script, code) in [
        ("create table t () with (aerodb.collection = 'shop_items')", sqlstate::DUPLICATE_TABLE),
        (
            "create table t () with (aerodb.collection = '_users')",
            sqlstate::INVALID_PARAMETER_VALUE,
        ),
        ("alter table shop_items set (aerodb.collection = 't')", sqlstate::FEATURE_NOT_SUPPORTED),
        ("alter table shop_items reset (aerodb.collection)", sqlstate::FEATURE_NOT_SUPPORTED),
    ] {
        assert_eq!(try_plan(&stored, script).unwrap_err().error.code, code, "{script}");
    }
}
