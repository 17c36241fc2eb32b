//! Searches of many articles: AeroDB, PostgreSQL with an index of `tsvector`, and FTS5 of
//! SQLite, each by its own measure of relevance.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use cluster_tests::SeededDice;
use futures::{StreamExt, TryStreamExt, pin_mut, stream};
use serde_json::{Value, json};
use tokio_postgres::Client;
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::types::Type;

use super::descriptions::{PackageDescription, descriptions};
use super::sqlite::SqliteArticles;
use super::{SearchComparisonArgs, SearchTimes, build_index, insert, memory_mb, search, table};
use crate::processes::usage;
use crate::product::Postgres;
use crate::table::{ComparisonReport, ComparisonTable, thousands};

/// Lines of an article, at least, and how many more it may have.
const LINES_MIN: u64 = 4;
const LINES_MORE: u64 = 8;
/// Writes that are measured one after the other.
const WRITES: u64 = 2_000;

/// An article, made of lines of others.
pub(super) struct ComposedArticle {
    pub(super) id: String,
    pub(super) title: String,
    pub(super) body: String,
}

/// Composes articles and searches, the same ones for the same seed.
pub(crate) struct ArticleComposer {
    titles: Vec<String>,
    lines: Vec<String>,
    seed: u64,
}

impl ArticleComposer {
    pub(crate) fn new(descriptions: Vec<PackageDescription>, seed: u64) -> Self {
        let (mut titles, mut lines) = (Vec::new(), Vec::new());
        for PackageDescription { synopsis, text } in descriptions {
            lines.extend(text.lines().map(str::to_owned));
            titles.push(synopsis);
        }
        Self { titles, lines, seed }
    }

    /// The article with this number, which follows from the number alone.
    pub(super) fn article(&self, number: u64) -> ComposedArticle {
        let dice = &mut SeededDice(self.seed ^ (number << 20));
        let title = one_of(dice, &self.titles).clone();
        let lines = LINES_MIN + dice.below(LINES_MORE);
        let body: Vec<&str> = (0..lines).map(|_| one_of(dice, &self.lines).as_str()).collect();
        ComposedArticle { id: format!("a{number:09}"), title, body: body.join(" ") }
    }

    /// Returns the article with this number as a JSON document.
    pub(crate) fn build_document(&self, number: u64) -> Value {
        let ComposedArticle { id, title, body } = self.article(number);
        json!({ "id": id, "title": title, "body": body })
    }

    /// Returns a query of one to three words from the same line.
    pub(crate) fn search(&self, dice: &mut SeededDice) -> String {
        loop {
            let line = one_of(dice, &self.lines);
            let is_letters = |word: &&str| word.chars().all(|sign| sign.is_ascii_alphabetic());
            let words = line.split_whitespace().filter(|word| word.len() > 3).filter(is_letters);
            let words: Vec<&str> = words.collect();
            let wanted = 1 + dice.below(3) as usize;
            if words.len() >= wanted {
                let from = dice.below((words.len() - wanted + 1) as u64) as usize;
                return words[from..from + wanted].join(" ").to_lowercase();
            }
        }
    }
}

fn one_of<'a>(dice: &mut SeededDice, items: &'a [String]) -> &'a String {
    &items[dice.below(items.len() as u64) as usize]
}

pub(super) async fn run(args: &SearchComparisonArgs, report: &mut ComparisonReport) -> Result<()> {
    let composer = ArticleComposer::new(descriptions()?, args.seed);
    let dice = &mut SeededDice(args.seed);
    let searches: Vec<String> = (0..args.searches).map(|_| composer.search(dice)).collect();
    let mut found = table(
        "Searches of one to three words, ten most relevant articles",
        &[" product", "articles filled in s", "index built in s", "memory MB"],
    );
    aerodb(args, &composer, &searches, &mut found, report).await?;
    postgres(args, &composer, &searches, &mut found, report).await?;
    sqlite(args, &composer, &searches, &mut found, report).await?;
    report.add(found);
    Ok(())
}

fn add_row(
    table: &mut ComparisonTable,
    product: &str,
    [filled, built]: [Duration; 2],
    memory: String,
    times: &SearchTimes,
) {
    let seconds = |time: Duration| thousands(time.as_secs_f64());
    let about = [product.to_owned(), seconds(filled), seconds(built), memory];
    table.row(about.into_iter().chain(times.cells()).collect());
    let found: usize = times.found.iter().map(Vec::len).sum();
    table.measured(json!({ "product": product, "results": found, "per_second": times.rate }));
}

/// Returns the definition of AeroDB's text index on articles.
pub(crate) fn define_text_index() -> Value {
    let fields = json!([{ "path": "title", "weight": 3 }, { "path": "body" }]);
    json!({ "name": "words", "text": { "fields": fields, "language": "english" } })
}

async fn aerodb(
    args: &SearchComparisonArgs,
    composer: &ArticleComposer,
    searches: &[String],
    table: &mut ComparisonTable,
    report: &mut ComparisonReport,
) -> Result<()> {
    let (aerodb, client) = args.start("articles").await?;
    let document = |number| composer.build_document(number);
    let filled = insert(&client, "articles", (0..args.articles).map(document)).await?;
    let index = define_text_index();
    let built = build_index(&client, "articles", &index).await?;
    let ask = |_, words: &String| {
        let (client, filter) = (client.clone(), json!({ "$text": words }));
        async move { search(&client, "articles", &filter, "_relevance").await }
    };
    // Some before, for all: files are read into memory.
    args.time(&searches[..searches.len() / 10], ask).await?;
    let times = args.time(searches, ask).await?;
    add_row(table, "AeroDB", [filled, built], memory_mb(&aerodb.pids()), &times);
    // What the index costs a write.
    let mut writes = ComparisonTable::new(
        "CPU time of a write with 1 KB of text",
        &[" collection", "one by one µs", "in batches µs"],
    );
    for (name, index) in [("plain", None), ("indexed", Some(&index))] {
        client.post("/admin/collections", &json!({ "name": name })).await?.ok()?;
        if let Some(index) = index {
            build_index(&client, name, index).await?;
        }
        let text = |number: u64| {
            let parts: Vec<String> =
                (0..4).map(|part| composer.article(number * 4 + part).body).collect();
            let body: String = parts.join(" ").chars().take(1_000).collect();
            json!({ "title": composer.article(number).title, "body": body })
        };
        let single = usage(&aerodb.pids()).cpu;
        let sent = (0..WRITES).map(|number| {
            let (client, path, body) = (client.clone(), format!("/api/{name}"), text(number));
            async move { client.post(&path, &body).await?.ok().map(drop) }
        });
        stream::iter(sent).buffer_unordered(16).try_collect::<()>().await?;
        let batches = usage(&aerodb.pids()).cpu;
        insert(&client, name, (WRITES..11 * WRITES).map(text)).await?;
        let done = usage(&aerodb.pids()).cpu;
        let each =
            |time: Duration, writes: u64| thousands(time.as_secs_f64() * 1e6 / writes as f64);
        writes.row(vec![
            name.to_owned(),
            each(batches.saturating_sub(single), WRITES),
            each(done.saturating_sub(batches), 10 * WRITES),
        ]);
    }
    report.add(writes);
    Ok(())
}

/// The ten most relevant articles, as `textSearch` of supabase-js has them, in order.
pub(crate) const SEARCH: &str = "SELECT id \
     FROM articles, websearch_to_tsquery('english', $1) AS wanted \
     WHERE words @@ wanted ORDER BY ts_rank(words, wanted) DESC, id LIMIT 10";

async fn postgres(
    args: &SearchComparisonArgs,
    composer: &ArticleComposer,
    searches: &[String],
    table: &mut ComparisonTable,
    report: &mut ComparisonReport,
) -> Result<()> {
    let cache = format!("shared_buffers={}MB", args.cache);
    let settings = [cache.as_str(), "max_wal_size=4GB", "maintenance_work_mem=512MB"];
    let postgres = Postgres::start(0, &settings).await?;
    report.version("PostgreSQL", &postgres.version);
    let sql = postgres.connect().await?;
    let [filled, built] = load_postgres_articles(&sql, args.articles, composer).await?;
    let mut connections = Vec::new();
    for _ in 0..args.connections {
        let connection = postgres.connect().await?;
        let statement = connection.prepare(SEARCH).await?;
        connections.push((connection, statement));
    }
    let connections = &connections;
    let ask = |at: usize, words: &String| {
        let (connection, statement) = &connections[at % connections.len()];
        let words = words.clone();
        async move {
            let rows = connection.query(statement, &[&words]).await?;
            Ok(rows.iter().map(|row| row.get(0)).collect())
        }
    };
    args.time(&searches[..searches.len() / 10], ask).await?;
    let times = args.time(searches, ask).await?;
    add_row(table, "PostgreSQL", [filled, built], memory_mb(&postgres.pids()), &times);
    Ok(())
}

/// Creates and indexes the table `articles`. Returns the times to fill it and to index it.
pub(crate) async fn load_postgres_articles(
    sql: &Client,
    articles: u64,
    composer: &ArticleComposer,
) -> Result<[Duration; 2]> {
    sql.batch_execute(
        "CREATE TABLE articles (id text PRIMARY KEY, title text, body text, words tsvector \
         GENERATED ALWAYS AS (setweight(to_tsvector('english', title), 'A') || \
         to_tsvector('english', body)) STORED)",
    )
    .await?;
    let started = Instant::now();
    copy(sql, articles, composer).await?;
    let filled = started.elapsed();
    sql.batch_execute("CREATE INDEX ON articles USING gin (words)").await?;
    // By itself: statements that are sent together are one transaction, which VACUUM refuses.
    sql.batch_execute("VACUUM (ANALYZE) articles").await?;
    let built = started.elapsed().saturating_sub(filled);
    Ok([filled, built])
}

async fn copy(sql: &Client, articles: u64, composer: &ArticleComposer) -> Result<()> {
    let sink = sql.copy_in("COPY articles (id, title, body) FROM STDIN BINARY").await?;
    let writer = BinaryCopyInWriter::new(sink, &[Type::TEXT, Type::TEXT, Type::TEXT]);
    pin_mut!(writer);
    for number in 0..articles {
        let ComposedArticle { id, title, body } = composer.article(number);
        writer.as_mut().write(&[&id, &title, &body]).await?;
    }
    let written = writer.finish().await?;
    ensure!(written == articles, "{written} articles");
    Ok(())
}

async fn sqlite(
    args: &SearchComparisonArgs,
    composer: &ArticleComposer,
    searches: &[String],
    table: &mut ComparisonTable,
    report: &mut ComparisonReport,
) -> Result<()> {
    report.version("SQLite", rusqlite::version());
    let started = Instant::now();
    let connections = usize::try_from(args.connections)?;
    let articles = (0..args.articles).map(|number| composer.article(number));
    let sqlite = SqliteArticles::fill(articles, connections, args.cache)?;
    let filled = started.elapsed();
    let ask = |at: usize, words: &String| sqlite.search(at, words);
    args.time(&searches[..searches.len() / 10], ask).await?;
    let times = args.time(searches, ask).await?;
    add_row(table, "SQLite", [filled, Duration::ZERO], "in this process".to_owned(), &times);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn articles_follow_from_their_numbers() {
        let package = |at: u64| PackageDescription {
            synopsis: format!("title {at}"),
            text: format!("some words about thing number{at}\nanother line with letters"),
        };
        let composer = ArticleComposer::new((0..50).map(package).collect(), 3);
        let bodies = |from: u64| {
            (from..from + 20).map(|number| composer.article(number).body).collect::<Vec<_>>()
        };
        assert_eq!(bodies(0), bodies(0));
        assert_ne!(bodies(0), bodies(20));
        let search = composer.search(&mut SeededDice(1));
        assert!((1..=3).contains(&search.split(' ').count()), "{search}");
    }
}
