//! Pages in orders that differ from that of an index in their nulls or in their tie-breakers.

use super::*;

#[test]
fn pages_read_only_their_own_documents_and_ties() {
    for field in ["n", "n.desc"] {
        let mut leader = TestLeader::new();
        leader.submit(&create_index("c", &format!(r#"{{"name":"i","fields":["k","{field}"]}}"#)));
        leader.build(100);
        fill(&mut leader, 600, |at| {
            let n = if at % 60 == 0 { "null".to_owned() } else { (at % 97).to_string() };
            format!(r#""k":{},"n":{n},"m":{}"#, at % 2, at % 5)
        });
        let earlier = leader.node.view().revision();
        leader.submit(&put("c", "d00060", r#"{"k":0,"n":1}"#));
        leader.submit(&delete("c", "d00002"));
        let view = leader.node.view();
        let collection = view.collection("c").unwrap();
        for as_of in [Some(earlier), None] {
            let all = view.list(&collection, &ListQuery { as_of, ..query(1_000) }, &|| false);
            let all: Vec<Value> = all.unwrap().items.iter().map(|it| model::parse(it)).collect();
            for first in ["n.asc", "n.desc", "n.asc.nullslast", "n.desc.nullsfirst"] {
                for second in ["", ",id.desc", ",m.desc"] {
                    let order = SortOrder::parse(&format!("{first}{second}")).unwrap();
                    let asked =
                        ListQuery { filter: filter(r#"{"k":0}"#), order, as_of, ..query(7) };
                    let context = format!("{first}{second} from {field} at {as_of:?}");
                    let found = ids_by_page(&view, &collection, &asked).0;
                    assert_eq!(found, ids_in_order(&all, &asked), "{context}");
                    let (page, cost) = view.run(&collection, &asked, &|| false).unwrap();
                    let next = ListQuery { cursor: page.next_cursor, ..asked.clone() };
                    let next_cost = view.run(&collection, &next, &|| false).unwrap().1;
                    assert!(cost.examined.max(next_cost.examined) <= 25, "{context}");
                    let counted = ListQuery { count: CountMode::Exact, ..asked };
                    let count = view.list(&collection, &counted, &|| false).unwrap().count;
                    assert_eq!(count, Some(found.len() as u64), "{context}");
                }
            }
        }
    }
}
