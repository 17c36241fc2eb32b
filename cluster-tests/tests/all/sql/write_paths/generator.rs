//! Generates schemas and writes. In their SQL, `@` stands for the prefix of one copy of the schema.

use cluster_tests::SeededDice;
use serde_json::{Value, json};

pub(super) const TABLE_COUNT: u64 = 3;
/// The initial rows have the IDs and codes from 1 to this. Writes also use a few more.
const ROW_COUNT: u64 = 5;
const KEY_MAX: u64 = 8;

/// The referential actions. Here and in other lists, repeated entries are drawn more often.
const ACTIONS: &[&str] = &[
    "cascade",
    "cascade",
    "cascade",
    "set null",
    "set null",
    "set default",
    "restrict",
    "no action",
];
const TIMINGS: &[&str] = &["", "", "deferrable", "deferrable initially deferred"];

const FUNCTIONS: &str = "
    create table @log (position serial primary key, line text);
    create function @record() returns trigger language plpgsql security definer as $$
    declare line text := concat_ws(' ', right(tg_table_name, 2), tg_name, tg_op);
    begin
      if tg_level = 'ROW' then
        line := concat_ws(' ', line, old.id, old.a, old.b, '>', new.id, new.a, new.b, new.n);
      end if;
      insert into @log (line) values (line);
      if tg_op = 'DELETE' then return old; end if;
      return new;
    end $$;
    create function @count_rows() returns trigger language plpgsql security definer as $$
    begin
      insert into @log (line) select concat_ws(' ', right(tg_table_name, 2), count(*)) from gone;
      return null;
    end $$;
    create function @adjust() returns trigger language plpgsql as $$
    begin
      if tg_op = 'INSERT' and new.n = 4 then return null; end if;
      if new.n = 7 then new.n := 2; end if;
      if new.n = 8 then raise exception 'eight'; end if;
      return new;
    end $$;";

/// The template of a table. `a` and `b` can get foreign keys, and particular values of `n` trip a
/// policy, check or trigger. The policies admit a null `n`, because AeroDB can report `NOT NULL`
/// first if a row violates both.
const TABLE: &str = "
    create table TABLE (
      id int primary key, code int unique, a int default 1, b int default 2,
      n int not null default 3 check (n < 9), twice int generated always as (n * 2) stored);
    grant all on TABLE to authenticated;
    alter table TABLE enable row level security;
    create policy reads on TABLE for select using (true);
    create policy inserts on TABLE for insert with check (n is null or n not in (6, 10));
    create policy updates on TABLE for update using (n <> 5)
      with check (n is null or n not in (6, 10));
    create policy deletes on TABLE for delete using (n <> 1);";

const TRIGGERS: &[&str] = &[
    "trigger adjust before insert or update on TABLE for each row execute function @adjust()",
    "trigger before_row before WRITES on TABLE for each row execute function @record()",
    "trigger after_row after WRITES on TABLE for each row execute function @record()",
    "trigger \"Early\" after WRITES on TABLE for each row execute function @record()",
    "trigger before_all before WRITES on TABLE execute function @record()",
    "trigger after_all after WRITES on TABLE execute function @record()",
    // Without the condition, PostgreSQL 15 fires this for every upsert.
    "trigger doubled after update of twice on TABLE for each row when (old.n <> new.n)
     execute function @record()",
    "trigger moved after update on TABLE for each row when (old.a is distinct from new.a)
     execute function @record()",
    "trigger counted after delete on TABLE referencing old table as gone
     execute function @count_rows()",
    "constraint trigger late after WRITES on TABLE initially deferred for each row
     execute function @record()",
];

/// A write. Updates and deletes apply to the IDs from `first` to `last`.
pub(super) enum WriteKind {
    Insert { rows: Vec<Value> },
    Upsert { row: Value, key: &'static str, is_ignored: bool },
    Update { first: u64, last: u64, values: Value },
    Delete { first: u64, last: u64 },
}

pub(super) struct GeneratedWrite {
    pub(super) table: String,
    pub(super) kind: WriteKind,
    pub(super) is_by_user: bool,
}

fn join_members(row: &Value, render: impl Fn(&str, &Value) -> String) -> String {
    let members = row.as_object().unwrap().iter().map(|(name, value)| render(name, value));
    members.collect::<Vec<_>>().join(", ")
}

fn render_insert(table: &str, rows: &[Value]) -> String {
    let names = join_members(&rows[0], |name, _| name.to_owned());
    let rows: Vec<_> = rows.iter().map(|row| join_members(row, |_, it| it.to_string())).collect();
    format!("insert into {table} ({names}) values ({})", rows.join("), ("))
}

impl GeneratedWrite {
    pub(super) fn to_sql(&self) -> String {
        let table = &self.table;
        match &self.kind {
            WriteKind::Insert { rows } => render_insert(table, rows),
            WriteKind::Upsert { row, key, is_ignored } => {
                let insert = render_insert(table, std::slice::from_ref(row));
                let values = join_members(row, |name, _| format!("{name} = excluded.{name}"));
                let action =
                    if *is_ignored { "nothing".to_owned() } else { format!("update set {values}") };
                format!("{insert} on conflict ({key}) do {action}")
            }
            WriteKind::Update { first, last, values } => {
                let values = join_members(values, |name, value| format!("{name} = {value}"));
                format!("update {table} set {values} where id between {first} and {last}")
            }
            WriteKind::Delete { first, last } => {
                format!("delete from {table} where id between {first} and {last}")
            }
        }
    }
}

pub(super) struct WriteGenerator(pub(super) SeededDice);

impl WriteGenerator {
    fn choose(&mut self, options: &[&'static str]) -> &'static str {
        options[self.0.below(options.len() as u64) as usize]
    }

    /// A number from 1 to `max`.
    fn draw(&mut self, max: u64) -> u64 {
        1 + self.0.below(max)
    }

    /// Tables that reference themselves or earlier ones, by keys that are created in any order.
    pub(super) fn generate_schema(&mut self) -> String {
        let mut schema = FUNCTIONS.to_owned();
        let mut keys = Vec::new();
        for number in 1..=TABLE_COUNT {
            let table = format!("@t{number}");
            schema += &TABLE.replace("TABLE", &table);
            for trigger in TRIGGERS {
                if self.draw(2) == 1 {
                    let trigger = trigger.replace("WRITES", "insert or update or delete");
                    schema += &format!("\ncreate {};", trigger.replace("TABLE", &table));
                }
            }
            for column in if number == 1 { &["a"][..] } else { &["a", "b"][..] } {
                let key = format!(
                    "\nalter table {table} add foreign key ({column}) references @t{} ({}) \
                     on delete {} on update {} {};",
                    self.draw((number - 1).max(1)),
                    self.choose(&["id", "id", "code"]),
                    self.choose(ACTIONS),
                    self.choose(ACTIONS),
                    self.choose(TIMINGS),
                );
                keys.insert(self.0.below(keys.len() as u64 + 1) as usize, key);
            }
        }
        schema + &keys.concat()
    }

    /// Generates the insert of a table's initial rows, all of which satisfy the foreign keys.
    pub(super) fn generate_rows(&mut self, table_number: u64) -> GeneratedWrite {
        let rows = (1..=ROW_COUNT).map(|id| {
            // The first table references itself, so its first rows are roots without a parent.
            let parent = if table_number == 1 && id < 4 { None } else { Some(self.draw(id)) };
            json!({ "id": id, "code": id, "a": parent, "b": self.draw(ROW_COUNT) })
        });
        let kind = WriteKind::Insert { rows: rows.collect() };
        GeneratedWrite { table: format!("@t{table_number}"), kind, is_by_user: false }
    }

    fn generate_value(&mut self, column: &str) -> Value {
        match column {
            "id" => json!(self.draw(KEY_MAX)),
            _ if self.draw(8) == 1 => Value::Null,
            "code" => json!(self.draw(2 * KEY_MAX)),
            "n" => json!(self.draw(10)),
            _ => json!(self.draw(ROW_COUNT)),
        }
    }

    fn generate_row(&mut self, columns: &[&str]) -> Value {
        Value::Object(
            columns.iter().map(|it| ((*it).to_owned(), self.generate_value(it))).collect(),
        )
    }

    pub(super) fn generate_write(&mut self) -> GeneratedWrite {
        let mut columns = vec!["id", "code", "a", "b", "n"];
        columns.retain(|column| *column == "id" || self.draw(2) == 1);
        let first = self.draw(ROW_COUNT + 1);
        let last = first + self.0.below(3);
        let kind = match self.0.below(8) {
            0 => {
                let rows = (0..self.draw(2)).map(|_| self.generate_row(&columns));
                WriteKind::Insert { rows: rows.collect() }
            }
            1 | 2 => WriteKind::Upsert {
                row: self.generate_row(&columns),
                key: self.choose(&["id", "id", "code"]),
                is_ignored: self.draw(4) == 1,
            },
            // Change a referenced key of one row, which runs the `ON UPDATE` actions.
            3 | 4 => {
                let column = self.choose(&["id", "code"]);
                WriteKind::Update { first, last: first, values: self.generate_row(&[column]) }
            }
            // Change foreign keys or `n` in a range of rows.
            5 => {
                let columns = [self.choose(&["a", "b", "n"]), self.choose(&["a", "n"])];
                WriteKind::Update { first, last, values: self.generate_row(&columns) }
            }
            _ => WriteKind::Delete { first, last },
        };
        let table = format!("@t{}", self.draw(TABLE_COUNT));
        GeneratedWrite { table, kind, is_by_user: self.draw(2) == 1 }
    }
}
