//! Compares values, types, rows and SQLSTATEs with PostgreSQL. `AERODB_SQL_CASES=20000` is the full
//! run, which includes 200 functions and 200 triggers. `AERODB_SQL_SEED` picks other cases.

mod postgres;

use std::collections::BTreeMap;

use aerodb_sql::testing::MemoryDatabase;

/// Expands the templates of `grammar.txt` at random.
pub(crate) struct CaseGenerator {
    state: u64,
    rules: BTreeMap<&'static str, Vec<&'static str>>,
}

impl CaseGenerator {
    pub(crate) fn new(seed: u64) -> Self {
        let (mut rules, mut name) = (BTreeMap::<_, Vec<_>>::new(), "");
        for line in
            include_str!("grammar.txt").lines().filter(|it| !it.is_empty() && !it.starts_with("--"))
        {
            match line.strip_prefix("== ") {
                Some(heading) => name = heading,
                None => rules.entry(name).or_default().extend(line.split(" ¦ ")),
            }
        }
        Self { state: seed, rules }
    }

    pub(crate) fn draw(&mut self, count: usize) -> usize {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.state >> 33) as usize % count
    }

    /// Replaces each `«rule»`. At depth 0, a rule's `.leaf` variant is used if it has one.
    pub(crate) fn expand(&mut self, template: &str, depth: usize) -> String {
        let Some((before, rest)) = template.split_once('«') else { return template.to_owned() };
        let (name, after) = rest.split_once('»').unwrap();
        let leaf = format!("{name}.leaf");
        let is_leaf = self.rules.contains_key(&*leaf) && (depth == 0 || self.draw(4) == 0);
        let name = if is_leaf { &leaf } else { name };
        let at = self.draw(self.rules[name].len());
        let chosen = self.expand(self.rules[name][at], depth.saturating_sub(1));
        format!("{before}{chosen}{}", self.expand(after, depth))
    }
}

pub(crate) fn read_setting(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

fn generate_cases() -> Vec<String> {
    let count = read_setting("AERODB_SQL_CASES", 1_000);
    let mut generator = CaseGenerator::new(read_setting("AERODB_SQL_SEED", 1) as u64);
    let mut cases: Vec<_> = aerodb_sql::split_script(include_str!("cases.sql"))
        .unwrap()
        .into_iter()
        .map(str::to_owned)
        .collect();
    for number in 0..count {
        let depth = 2 + generator.draw(3);
        cases.push(match number % 10 {
            0 | 1 => generator.expand("«query»", 3),
            2 => generator.expand("«write»", 3),
            _ => {
                let (expr, id) = (generator.expand("«any»", depth), generator.draw(8));
                format!("select {expr}, pg_typeof({expr})::text from samples where id = {id}")
            }
        });
        if number % 100 == 99 {
            let templates = [
                "«function»",
                "select f(«small», «small»)",
                "select f(y => «small»)",
                "«trigger function»",
                "«trigger»",
            ];
            cases.extend(templates.map(|template| generator.expand(template, 4)));
            cases.push("select * from audit order by 1".to_owned());
            cases.push(
                "with gone as (delete from audit returning 1) select count(*) from gone".to_owned(),
            );
        }
    }
    cases
}

#[test]
fn results_match_postgresql() {
    let Some(binaries) = postgres::find_binaries() else {
        return crate::skip::skip_test("PostgreSQL is not installed; set AERODB_POSTGRES_BIN");
    };
    let cases = generate_cases();
    let expected = postgres::run_all(&binaries, &cases);
    assert_eq!(expected.len(), cases.len());
    let mut differences = Vec::new();
    for limits in [MemoryDatabase::default().limits, crate::spilling::spill_after_three_rows()] {
        let mut database = MemoryDatabase { limits, ..MemoryDatabase::default() };
        let name = if limits.spill.is_some() { "Spilling:" } else { "AeroDB:" };
        for (case, expected) in cases.iter().zip(&expected) {
            let actual = crate::describe(&mut database, case);
            if actual != *expected {
                differences.push(format!("{case}\n  PostgreSQL: {expected}\n  {name:11} {actual}"));
            }
        }
    }
    let failures =
        expected.iter().filter(|result| !result.is_empty() && !result.starts_with('(')).count();
    println!("{} cases, of which {failures} are errors in PostgreSQL", cases.len());
    assert!(failures < cases.len() / 4, "most cases must produce values");
    differences.sort_by_key(String::len);
    assert!(
        differences.is_empty(),
        "{} differences:\n{}",
        differences.len(),
        differences[..differences.len().min(40)].join("\n")
    );
}
