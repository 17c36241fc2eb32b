//! Generates random DDL from templates. The names deliberately collide with each other, and with
//! built-in functions and types, to test name resolution.

use cluster_tests::SeededDice;

/// The tables with which every sequence starts.
pub(super) const INITIAL_SCHEMA: &str = "
    create type status as enum ('low', 'org', 'abs');
    create table org (id int primary key, length int, code text, date int, level status);
    create table item (id int primary key, org int, abs int, status text);
    create table code (id int primary key, item int, org int, lower text, length int);
    alter table org enable row level security;
    alter table item enable row level security;
    create function level(org bigint) returns int language sql immutable as 'select 2';
    create function item(code numeric) returns int language sql immutable
      as 'select code::int % 3';";

pub(super) const INITIAL_ROWS: &str = "
    insert into org values (1, 1, 'low', 3, 'org'), (2, 2, 'org', 1, 'low'), (3, 4, 'A', 2, 'abs');
    insert into item values (1, 2, 1, 'org'), (2, 3, 4, 'low'), (3, 1, 2, 'abs');
    insert into code values (1, 3, 1, 'low', 2), (2, 1, 4, 'Ab', 3);";

/// Statements that create dependents. `<t>` is a relation, `<c>` a column, `<f>` a function, `<e>`
/// an enum and `<l>` a label. `<new>` is a unique name, and `<old>` an earlier one.
pub(super) const CREATIONS: &[&str] = &[
    "create policy <new> on <t> using (<test>)",
    "create policy <new> on <t> using (<lookup>)",
    "create policy <new> on <t> to <role> using (<lookup>) with check (<test>)",
    "create policy <new> on <t> as restrictive using (<lookup> or <test>)",
    "alter table <t> add constraint <new> check (<test>) not valid",
    "create unique index <new> on <t> (<c>) where id > 100 and <test>",
    "create unique index <new> on <t> (lower(<c>)) where id > 100",
    "create view <t> with (security_invoker) as select * from <t> where <lookup>",
    "create view <t> as select id, <c>::text, <f>(<c>) from <t> where <test>",
    "create view <t> as select <t>.id, <c> from <t> join <t> x on x.id = <c>",
    "create function <f>(<c> <number>) returns int stable security definer
       return (select count(*) from <t> where id <= <c>)::int",
    "create function <f>(<c> <number>) returns int stable security definer
       begin atomic select max(<c> + 0)::int from (select * from <t>) x; end",
];

pub(super) const CHANGES: &[&str] = &[
    "alter table <t> add column <c> int default <n>",
    "alter table <t> add column <c> int default <n>",
    "alter table <t> add column <c> text default '<l>'",
    "alter table <t> rename column <c> to <c>",
    "alter table <t> rename column <c> to <c>",
    "alter table <t> rename to <t>",
    "alter table <t> alter column <c> type <number>",
    "alter table <t> drop column <c> <cascade>",
    "alter table <t> drop column <c> <cascade>",
    "create function <f>(<c> <number>) returns int language sql immutable as 'select <n>'",
    "create function <f>(<c> int) returns int language sql immutable as 'select <n>'",
    "alter function public.<f>(<number>) rename to <f>",
    "alter type <e> rename to <e>",
    "drop function public.<f>(<number>) <cascade>",
    "drop <relation kind> <t> <cascade>",
    "drop type <e> <cascade>",
    "drop policy <old> on <t>",
];

fn list_choices(symbol: &str) -> &'static [&'static str] {
    match symbol {
        "t" => &["org", "item", "code", "level", "length"],
        "c" => &["org", "item", "code", "level", "length", "date", "abs", "status", "lower"],
        "f" => &["level", "item", "abs", "org"],
        "e" => &["status", "abs"],
        "l" => &["low", "org", "abs"],
        "n" => &["1", "2", "3"],
        "number" => &["int", "bigint", "numeric"],
        "role" => &["anon", "authenticated"],
        "cascade" => &["", "cascade"],
        "relation kind" => &["table", "view"],
        "test" => &[
            "<c> >= <n>",
            "<f>(<c>) = <n>",
            "<f>(<c>) >= id % 4",
            "length(<c>) > 2",
            "lower(<c>) != '<l>'",
            "<c> != '<l>'::<e>",
            "<t>.<c> != <n>",
            "'2020-01-01'::date + <c> > '2020-01-02'::date",
        ],
        "lookup" => &[
            "exists (select 1 from <t> x where x.<c> = <c>)",
            "exists (select * from <t> where id = <c>)",
            "exists (select 1 from <t> x join <t> y on x.id = y.id where x.id = <c>)",
            "<c> in (select <c> from <t>)",
            "id in (select id from <t> where <test>)",
            "(select <f>(<c>)) = <n>",
        ],
        _ => panic!("unknown symbol {symbol}"),
    }
}

pub(super) struct StatementGenerator {
    pub(super) dice: SeededDice,
    /// The number of the current step, which names its object.
    pub(super) step: u64,
}

/// The name of the policy, constraint or index that a step creates.
pub(super) fn name_object(step: u64) -> String {
    format!("object_{step}_")
}

impl StatementGenerator {
    pub(super) fn choose<'c>(&mut self, choices: &[&'c str]) -> &'c str {
        choices[self.dice.below(choices.len() as u64) as usize]
    }

    /// Chooses the conditions of `template`. Their names are drawn separately and repeatedly, so
    /// that simple conditions do not crowd out those that are rarely valid.
    pub(super) fn choose_shape(&mut self, template: &str) -> String {
        let mut shape = template.to_owned();
        for symbol in ["lookup", "test"] {
            shape = shape.replace(&format!("<{symbol}>"), self.choose(list_choices(symbol)));
        }
        shape
    }

    /// Replaces each remaining `<symbol>` in `shape` with a random choice.
    pub(super) fn fill_names(&mut self, shape: &str) -> String {
        let mut parts = shape.split('<');
        let mut statement = parts.next().unwrap().to_owned();
        for part in parts {
            statement += &match part.split_once('>') {
                Some(("new", rest)) => name_object(self.step) + rest,
                Some(("old", rest)) => name_object(self.dice.below(self.step + 1)) + rest,
                Some((symbol, rest)) => self.choose(list_choices(symbol)).to_owned() + rest,
                // This `<` is part of a SQL operator.
                None => format!("<{part}"),
            };
        }
        statement
    }
}
