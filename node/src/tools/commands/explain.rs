//! `aerodb explain`: how a query would be answered, what else was thought of, and why it was not
//! taken.

use clap::Args;
use serde_json::Value;

use super::query_args::QueryArgs;
use crate::shared::client::{ConnectArgs, segment};
use crate::shared::output::{Align, CommandOutput, TextTable, cell};
use crate::shared::units;

/// The question to explain: the flags are those of `aerodb query`.
#[derive(Debug, Args)]
pub(crate) struct ExplainCommand {
    /// Collection name
    collection: String,
    #[command(flatten)]
    question: QueryArgs,
    /// Also run the query and show execution statistics
    #[arg(long)]
    analyze: bool,
    #[command(flatten)]
    connect: ConnectArgs,
}

/// Asks, and shows the plan.
pub(crate) async fn run(command: ExplainCommand, output: CommandOutput) -> anyhow::Result<()> {
    let call = command
        .question
        .call(format!("/api/{}/explain", segment(&command.collection)), command.analyze)?;
    let answer: Value =
        command.connect.query_client(command.question.timeout())?.send(&call).await?.json()?;
    Ok(output.result(&answer, || render(&answer, &command.question))?)
}

fn render(answer: &Value, question: &QueryArgs) -> String {
    let mut text = String::new();
    for (number, step) in steps(answer, question).iter().enumerate() {
        text.push_str(&format!("{}. {step}\n", number + 1));
    }
    if answer["actual"].is_object() {
        text.push_str(&format!("\n{}\n", actual(answer)));
    }
    text.push_str(&format!("\n{}", ways(answer)));
    if let Some(revision) = answer["revision"].as_u64() {
        text.push_str(&format!(
            "\n\nat revision {revision}; a cost of 1 equals scanning one document"
        ));
    }
    text
}

/// Steps of the plan, in order.
fn steps(answer: &Value, question: &QueryArgs) -> Vec<String> {
    let plan = &answer["plan"];
    let (offset, limit) = question.page();
    let ordered = answer["ordered"] == true;
    // An order that documents come in is worth a word only where there is a choice.
    let in_order = match question.order() {
        Some(order) if ordered && !question.is_grouped() => {
            format!(", in the requested order ({order})")
        }
        _ => String::new(),
    };
    let mut steps = Vec::new();
    let bounds: Vec<String> =
        super::items(&answer["bounds"], "bounds").iter().map(Value::to_string).collect();
    let place = match bounds[..] {
        [] => String::new(),
        _ => format!(" where {}", bounds.join(" and ")),
    };
    match (plan["access"].as_str().unwrap_or_default(), ways_of(plan)) {
        ("index", _) if answer["gathered"] == true => {
            steps.push(format!("collect IDs from {}{place}", name(plan)));
            steps.push(format!("fetch the documents by ID{in_order}: {}", about(plan)));
        }
        ("index", _) => {
            let index = plan["index"].as_str().unwrap_or_default();
            steps.push(format!("scan index {index}{place}{in_order}: {} entries", about(plan)));
            if answer["index_only"] != true {
                steps.push("fetch the referenced documents".to_owned());
            }
        }
        ("ids", _) => steps.push(format!("look up documents{place}{in_order}: {}", about(plan))),
        (access @ ("intersection" | "union"), ways) => {
            let which = if access == "union" { "any" } else { "all" };
            steps.push(format!(
                "collect the IDs found in {which} of {ways}{place}: {}",
                about(plan)
            ));
            steps.push(format!("fetch the documents{in_order}"));
        }
        _ => steps.push(format!("scan all documents{in_order}: {}", about(plan))),
    }
    if question.is_filtered() {
        steps.push("apply the filter".to_owned());
    }
    if question.is_grouped() {
        steps.push(match question.grouped_by() {
            [] => "compute the aggregates".to_owned(),
            fields => format!("group by {}", fields.join(", ")),
        });
        if let Some(order) = question.order() {
            steps.push(format!("sort the groups by {order}"));
        }
    } else if let Some(order) = question.order().filter(|_| !ordered) {
        steps.push(format!("sort by {order}"));
    }
    let noun = if question.is_grouped() { "group" } else { "document" };
    let counting = if question.is_counted() { ", and count all matches" } else { "" };
    steps.push(match offset {
        0 => format!("return the first {}{counting}", units::plural(limit, noun)),
        _ => format!(
            "skip {}, and return {}{counting}",
            units::plural(offset, noun),
            units::count(limit)
        ),
    });
    steps
}

/// The ways that an intersection or a union is of.
fn ways_of(way: &Value) -> String {
    let names = way["ways"].as_array().map(Vec::as_slice).unwrap_or_default();
    let name = |name: &Value| match name.as_str() {
        Some("id") | None => "the primary key".to_owned(),
        Some(name) => format!("index {name}"),
    };
    names.iter().map(name).collect::<Vec<_>>().join(", ")
}

fn about(way: &Value) -> String {
    way["rows"]
        .as_u64()
        .map_or_else(|| "some".to_owned(), |rows| format!("about {}", units::count(rows)))
}

/// Name of an access path.
fn name(way: &Value) -> String {
    match way["access"].as_str().unwrap_or_default() {
        "index" => format!("index {}", way["index"].as_str().unwrap_or_default()),
        "ids" => "ID lookup".to_owned(),
        "intersection" => format!("intersection of {}", ways_of(way)),
        "union" => format!("union of {}", ways_of(way)),
        _ => "full scan".to_owned(),
    }
}

/// Measured cost beside the estimate.
fn actual(answer: &Value) -> String {
    let (actual, plan) = (&answer["actual"], &answer["plan"]);
    let figure = |name: &str| actual[name].as_u64().map(units::count).unwrap_or_default();
    let (what, bytes) = match answer["index_only"] == true {
        true => ("entries", String::new()),
        false => (
            "documents",
            actual["examined_bytes"].as_u64().map(units::bytes).unwrap_or_default() + "; ",
        ),
    };
    let took =
        actual["milliseconds"].as_f64().map(|ms| format!(", in {ms} ms")).unwrap_or_default();
    format!(
        "actual: {} {what} examined ({bytes}{} expected), {} matched, {} returned{took}",
        figure("examined"),
        about(plan),
        figure("matched"),
        figure("returned"),
    )
}

/// A cost: its fraction matters only where it is small.
fn figure(cost: f64) -> String {
    match cost {
        _ if !cost.is_finite() => String::new(),
        _ if cost < 100.0 => format!("{cost:.1}"),
        _ => units::count(cost.round() as u64),
    }
}

/// Every way there is, the chosen one first, then by what they cost.
fn ways(answer: &Value) -> TextTable {
    let cost = |way: &Value| way["cost"].as_f64().unwrap_or(f64::INFINITY);
    let mut ways: Vec<&Value> = super::items(&answer["candidates"], "candidates").iter().collect();
    ways.sort_by(|a, b| {
        let chosen = |way: &Value| way["chosen"] == true;
        chosen(b).cmp(&chosen(a)).then(cost(a).total_cmp(&cost(b)))
    });
    let best = ways.first().map_or(f64::INFINITY, |way| cost(way));
    let columns = [
        ("plan", Align::Left),
        ("rows", Align::Right),
        ("cost", Align::Right),
        ("", Align::Left),
        ("why", Align::Whole),
    ];
    let mut table = TextTable::new(columns);
    for way in ways {
        let possible = cost(way).is_finite();
        let verdict = match (way["chosen"] == true, possible) {
            (true, _) => "chosen".to_owned(),
            (false, false) => "not applicable".to_owned(),
            (false, true) if best > 0.0 && cost(way) >= best * 1.05 => {
                format!("{:.1} times the cost", cost(way) / best)
            }
            (false, true) => "not cheaper".to_owned(),
        };
        table.row([
            name(way),
            if possible {
                way["rows"].as_u64().map(units::count).unwrap_or_default()
            } else {
                String::new()
            },
            figure(cost(way)),
            verdict,
            cell(way.get("reason")),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::query_args::tests::question;
    use super::*;

    fn check(answer: &Value, flags: &[&str], expected: &str) {
        assert_eq!(render(answer, &question(flags).unwrap()), expected);
    }

    #[test]
    fn explain_shows_an_index_plan_with_its_actual_figures() {
        let by_age = json!({"access":"index","index":"by_age","rows":120,"cost":540.0,"chosen":true,
            "reason":"the filter bounds 1 of its 1 fields; what is found is sorted"});
        let scan = json!({"access":"scan","index":null,"rows":10_000,"cost":11_500.6,"chosen":false,
            "reason":"every document, then sorted"});
        let building = json!({"access":"index","index":"new","rows":0,"cost":null,"chosen":false,"reason":"it is being built"});
        let answer = json!({"plan":by_age,"ordered":false,"bounds":[{"age":{"$gte":21}}],
            "candidates":[building,scan,by_age],"revision":7,
            "actual":{"examined":118,"matched":100,"returned":20,"examined_bytes":35_000,"milliseconds":1.32}});
        check(
            &answer,
            &["--filter", r#"{"age":{"$gte":21}}"#, "--order", "name", "--offset", "5", "--count"],
            r#"1. scan index by_age where {"age":{"$gte":21}}: about 120 entries
2. fetch the referenced documents
3. apply the filter
4. sort by name
5. skip 5 documents, and return 20, and count all matches

actual: 118 documents examined (34.2 KiB; about 120 expected), 100 matched, 20 returned, in 1.32 ms

PLAN            ROWS    COST                       WHY
index by_age     120     540  chosen               the filter bounds 1 of its 1 fields; what is found is sorted
full scan     10,000  11,501  21.3 times the cost  every document, then sorted
index new                     not applicable       it is being built

at revision 7; a cost of 1 equals scanning one document"#,
        );
    }

    #[test]
    fn explain_shows_unions_of_indexes_and_ids() {
        let step = |plan: Value, bounds: Value| {
            let answer = json!({"plan":plan,"ordered":true,"bounds":bounds,"candidates":[plan],"revision":7});
            steps(&answer, &question(&["--filter", "{}"]).unwrap())[..2].join("; ")
        };
        let plan = json!({"access":"union","index":null,"ways":["a","id"],"rows":30});
        assert_eq!(name(&plan), "union of index a, the primary key");
        assert_eq!(
            step(plan, json!([])),
            "collect the IDs found in any of index a, the primary key: about 30; fetch the documents"
        );
        let plan = json!({"access":"ids","index":null,"rows":3});
        assert_eq!(
            step(plan, json!([{"id":{"$gte":"k"}}])),
            r#"look up documents where {"id":{"$gte":"k"}}: about 3; apply the filter"#
        );
    }

    #[test]
    fn explain_shows_an_index_in_another_order() {
        let plan = json!({"access":"index","index":"city_n","rows":21,"cost":334.0,"chosen":true});
        let answer = json!({"plan":plan,"ordered":true,"gathered":true,"bounds":[{"city":"Oslo"}],"candidates":[plan]});
        let question = question(&["--filter", r#"{"city":"Oslo"}"#, "--order", "id.desc"]).unwrap();
        assert_eq!(
            steps(&answer, &question)[..2].join("; "),
            "collect IDs from index city_n where {\"city\":\"Oslo\"}; \
             fetch the documents by ID, in the requested order (id.desc): about 21"
        );
    }

    #[test]
    fn explain_shows_groups_from_an_index_alone() {
        let plan = json!({"access":"index","index":"i","rows":30,"cost":12.0,"chosen":true,"reason":"told"});
        let answer = json!({"plan":plan,"ordered":false,"index_only":true,"candidates":[plan],"revision":7,
            "actual":{"examined":28,"matched":28,"returned":2,"examined_bytes":0,"milliseconds":0.1}});
        check(
            &answer,
            &["--group-by", "city"],
            r#"1. scan index i: about 30 entries
2. group by city
3. return the first 20 groups

actual: 28 entries examined (about 30 expected), 28 matched, 2 returned, in 0.1 ms

PLAN     ROWS  COST          WHY
index i    30  12.0  chosen  told

at revision 7; a cost of 1 equals scanning one document"#,
        );
    }

    #[test]
    fn explain_shows_groups_and_orders_of_a_scan() {
        let scan = json!({"access":"scan","index":null,"rows":3,"cost":3.0,"chosen":true,"reason":"every document"});
        let answer = json!({"plan":scan,"ordered":true,"candidates":[scan],"revision":7});
        let flags = ["--group-by", "city", "-a", "n=count", "--order", "n.desc", "-l", "1"];
        let steps = |flags: &[&str]| steps(&answer, &question(flags).unwrap()).join("; ");
        assert_eq!(
            steps(&flags),
            "scan all documents: about 3; group by city; sort the groups by n.desc; return the first 1 group"
        );
        assert_eq!(
            steps(&["--order", "a"]),
            "scan all documents, in the requested order (a): about 3; return the first 20 documents"
        );
    }
}
