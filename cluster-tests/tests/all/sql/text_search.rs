//! Compares text search with PostgreSQL, through every route that evaluates it.
//! `AERODB_TEST_SEED` selects other queries.

use anyhow::{Context, Result, ensure};
use cluster_tests::{Cluster, Options};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use reqwest::Method;
use serde_json::{Value, json};

use super::filters::{ORACLE, SEARCHES, read_ids, update_ids};
use super::oracle::{quote, read_seed, start_postgres};
use super::{SOON, expect_sqlstate};

const QUERIES: usize = 100;
const TEXTS: [&str; 15] = [
    "The quick foxes jumped over the lazy dog",
    "A fox would also run, and the dogs were running",
    "Her résumé names the Café Zoë",
    "Please resume work at the cafe",
    "Mail ada@example.com or see https://example.com/docs?page=2",
    "State-of-the-art e-mail for KX-450 pumps, at 1.5kg and -3.25 in v2.0.1",
    "<p class=\"fox\">Don't feed the <b>cat</b> &amp; the dog's owner</p>",
    "Die Häuser der Dampfschifffahrt und das Schiff",
    "Les héros héroïques de l'école naïve",
    "C++ in /usr/local/bin, 東京都 and Ёлки",
    "to be or not to be",
    "",
    // These are plain text, although they look like vectors.
    "'dogs':2 'the':1",
    "'quick' 'running'",
    "the dogs are running\n",
];
/// Literals of a `tsvector`, whose words are lexemes as they are written.
const LITERALS: [&str; 5] =
    ["The dogs run", "'dogs'", "fox:3,1b lazy:2A fox:1a the", "running Haus quick:2 cat:1", ""];
const WORDS: &str = "the fox dog would also run résumé resume café cafe example example.com ada \
    ada@example.com mail e-mail email art 450 kx-450 kg 1.5 3.25 -3.25 cat don't class Haus Schiff \
    héros école c bin 東京 東京都 be quick lazy";
/// `A` and `B` stand for words.
const EXPRESSIONS: [&str; 10] =
    ["A", "A", "!A", "A & B", "A | B", "the & A", "A <-> B", "A <2> !B", "A:* | B:a", "A B"];
const SENTENCES: [&str; 6] = ["A", "A", "A B", "A or B", "A -B", "\"A the B\""];
const CONFIGURATIONS: [&str; 7] = ["", "", "english", "simple", "german", "french", "finnish"];
/// A filter's column, and its `tsvector` in PostgreSQL. `L` stands for the configuration.
const COLUMNS: [(&str, &str); 7] = [
    ("body", "to_tsvector(L, body)"),
    ("body", "to_tsvector(L, body)"),
    ("words", "words"),
    ("data", "to_tsvector(L, data)"),
    ("data->>a", "to_tsvector(L, data->>'a')"),
    ("imported", "imported"),
    ("typed", "typed"),
];
/// Left sides of `@@`.
const OPERANDS: [&str; 6] = [
    "body",
    "to_tsvector('simple', body)",
    "words",
    "typed",
    "(setweight(typed, 'A') || ' ' || imported)",
    "words::text",
];
const VECTORS: &str =
    "select json_agg(array[words, typed, typed || words, to_tsvector('simple', data)]
    order by typed, words, id) from plain where id < 99";
/// Vectors that hold source text, as version 0.2.0 stored them.
const EARLIER_VECTORS: [&str; 3] = ["Dogs\n", "Dogs\n'tag'", "Note: Dogs"];

fn build_schema() -> String {
    let columns = "(id int primary key, mark int, body text, data jsonb, imported tsvector,
        typed tsvector,
        words tsvector generated always as (setweight(to_tsvector('english', body), 'A')
          || to_tsvector('simple', 'the dogs')) stored)";
    format!(
        "create table plain {columns};
         create table indexed {columns};
         create index on indexed using gin (to_tsvector('english', body));
         create index on indexed using gin (words);
         create index on indexed using gin (typed);
         create view viewed as select * from indexed;
         create function listed() returns setof plain language sql stable as 'select * from plain';"
    )
}

/// `vectors` has what PostgreSQL prints for each of the texts, as a dump would.
fn build_rows(vectors: &[String]) -> String {
    let rows = TEXTS.iter().zip(vectors).enumerate().map(|(at, (text, vector))| {
        let data = json!({ "a": text, "fox": [7, TEXTS[(at + 1) % TEXTS.len()]] }).to_string();
        let values = [*text, &data, vector, LITERALS[at % LITERALS.len()]].map(quote);
        format!("({}, {})", at + 1, values.join(", "))
    });
    let rows = rows.collect::<Vec<_>>().join(", ") + ", (99, null, null, null, null)";
    let insert =
        |table| format!("insert into {table} (id, body, data, imported, typed) values {rows};");
    insert("plain") + &insert("indexed")
}

#[tokio::test(flavor = "multi_thread")]
async fn text_searches_select_the_rows_that_postgresql_selects() -> Result<()> {
    let Some(postgres) = start_postgres().await? else { return Ok(()) };
    let vectors = TEXTS.map(|text| format!("to_tsvector('english', {})::text", quote(text)));
    let vectors = postgres.run_sql(&format!("select to_json(array[{}])", vectors.join(",")))?;
    let rows = build_rows(&serde_json::from_str::<Vec<String>>(&vectors).context(vectors)?);
    postgres.run_sql(&(build_schema() + &rows + ORACLE))?;
    let cluster = Cluster::start(1, Options::unproxied()).await?;
    cluster.define_sql(&build_schema()).await?;
    let client = cluster.client(1);
    for (at, typed) in EARLIER_VECTORS.into_iter().enumerate() {
        let row = json!({ "id": at + 1, "typed": typed });
        let restore = client.request(Method::POST, "/rest/v1/plain").json(&row);
        restore.header("aerodb-skip-triggers", "true").send().await?.expect_status(201)?;
    }
    let found = client.query_rows("select count(*) from plain where typed @@ to_tsquery('dog')");
    assert_eq!(found.await?, json!([[3]]));
    assert_eq!(read_ids(&client, "plain", ("typed", "fts.dog")).await?, json!([1, 2, 3]));
    let send = async |typed: &str| {
        client.post("/rest/v1/plain", &json!({ "id": 4, "typed": typed })).await
    };
    expect_sqlstate(&send("a: b").await?, "42601")?;
    send("the Dogs\n").await?.ok()?;
    let sent = client.query_rows("select typed from plain where id = 4").await?;
    assert_eq!(sent, json!([["'Dogs' 'the'"]]));
    client.query_rows("delete from plain").await?;
    client.query_rows(&rows).await?;

    let expected: Value = serde_json::from_str(&postgres.run_sql(VECTORS)?)?;
    assert_eq!(client.query_rows(VECTORS).await?[0][0], expected);

    let seed = read_seed()?;
    let (mut rng, words) = (StdRng::seed_from_u64(seed), WORDS.split(' ').collect::<Vec<_>>());
    let (mut cases, mut calls) = (Vec::new(), Vec::new());
    for _ in 0..QUERIES {
        let (operator, function) = *SEARCHES.choose(&mut rng).unwrap();
        let forms = if operator == "fts" { &EXPRESSIONS[..] } else { &SENTENCES[..] };
        let [a, b] = [(); 2].map(|()| *words.choose(&mut rng).unwrap());
        let query = forms.choose(&mut rng).unwrap().replace('A', a).replace('B', b);
        let (column, vector) = *COLUMNS.choose(&mut rng).unwrap();
        let (option, language) = match *CONFIGURATIONS.choose(&mut rng).unwrap() {
            "" => (String::new(), quote("english")),
            name => (format!("({name})"), quote(name)),
        };
        let (prefix, not) = if rng.random_bool(0.2) { ("not.", "not") } else { ("", "") };
        let test = format!("@@ {function}({language}, {})", quote(&query));
        let filtered = format!("{not} ({} {test})", vector.replace('L', &language));
        // The configuration of the text need not be that of the query.
        let other = OPERANDS.choose(&mut rng).unwrap();
        let other = format!("{other} {test}");
        calls.push(format!(
            "json_build_array(find({}), find({}))",
            quote(&filtered),
            quote(&other)
        ));
        cases.push((column, format!("{prefix}{operator}{option}.{query}"), other));
    }
    let results = postgres.run_sql(&format!(
        "set default_text_search_config = 'english'; select to_json(array[{}])",
        calls.join(",")
    ))?;
    let json = &results[results.find('[').context("no results")?..];
    let results: Vec<[Value; 2]> = serde_json::from_str(json)?;
    let with_rows = results.iter().filter(|it| it[0].get(0).is_some()).count();
    ensure!(with_rows > QUERIES / 4, "only {with_rows} filters select rows");

    let mut differences = Vec::new();
    for (mark, ((column, value, sql), [expected, in_sql])) in cases.iter().zip(results).enumerate()
    {
        let filter = (*column, value.as_str());
        let mut seen = vec![("update", update_ids(&client, mark, filter).await?)];
        for relation in ["plain", "indexed", "viewed", "rpc/listed"] {
            seen.push((relation, read_ids(&client, relation, filter).await?));
        }
        seen.retain(|(_, found)| *found != expected);
        if !seen.is_empty() {
            differences.push(format!("{filter:?}: expected {expected}, got {}", json!(seen)));
        }
        let query =
            format!("select coalesce(jsonb_agg(id order by id), '[]') from indexed where {sql}");
        let response = client.run_sql(&query).await?;
        let found = &response.body["results"][0]["rows"][0][0];
        if *found != in_sql && !(in_sql.is_string() && response.status.is_client_error()) {
            differences.push(format!("{sql}: expected {in_sql}, got {response}"));
        }
    }
    ensure!(differences.is_empty(), "seed {seed}:\n{}", differences.join("\n"));

    let uses_index = || async {
        let plan = client
            .query_rows("explain analyze select id from indexed where body @@ to_tsquery('fox')");
        let plan = plan.await?.to_string();
        ensure!(plan.contains("text index search"), "{plan}");
        Ok(())
    };
    cluster.wait_until(SOON, "the text index", uses_index).await?;
    let malformed = client.run_sql("update plain set typed = 'a: b'").await?;
    assert_eq!(malformed.body["sql"]["sqlstate"], "42601");
    Ok(())
}
