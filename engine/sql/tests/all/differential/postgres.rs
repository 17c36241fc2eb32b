//! Runs scripts in a real PostgreSQL. Single-user mode needs no port and leaves no process behind.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

const RUNNER: &str = "
create table results (number serial, result text);
create function run_case(source text) returns void language plpgsql as $$
declare r record; result text[] := '{}';
begin
  if source ~ '^(create|drop|do) ' then execute source;
  else for r in execute source loop result := result || r::text; end loop; end if;
  insert into results (result) values (array_to_string(result, ' '));
exception when others or assert_failure then insert into results (result) values (sqlstate);
end $$;

";

/// The directory of the server's binaries: `AERODB_POSTGRES_BIN`, or Debian's newest.
pub(super) fn find_binaries() -> Option<PathBuf> {
    std::env::var_os("AERODB_POSTGRES_BIN").map(PathBuf::from).or_else(|| {
        let versions = fs::read_dir("/usr/lib/postgresql").ok()?;
        versions
            .filter_map(|it| Some(it.ok()?.path().join("bin")))
            .filter(|it| it.join("initdb").exists())
            .max()
    })
}

/// The result of each statement, in the form of [`crate::describe`].
pub(super) fn run_all(binaries: &std::path::Path, statements: &[String]) -> Vec<String> {
    let directory = tempfile::tempdir().unwrap();
    let (path, is_root) = (directory.path(), directory.path().metadata().unwrap().uid() == 0);
    if is_root {
        std::os::unix::fs::chown(path, Some(NOBODY), None).unwrap();
    }
    let cases: String =
        statements.iter().map(|it| format!("select run_case($case${it}$case$);\n\n")).collect();
    let export = format!(
        "copy (select to_json(result) from results order by number) to '{}/results';\n\n",
        path.display()
    );
    fs::write(path.join("script"), [RUNNER, &cases, &export].concat()).unwrap();
    let run = |program: &str, arguments: &str| {
        let mut command = Command::new(binaries.join(program));
        command
            .args(arguments.split(' '))
            .current_dir(path)
            .stdin(fs::File::open(path.join("script")).unwrap());
        if is_root {
            command.uid(NOBODY);
        }
        let output = command.output().unwrap();
        assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    };
    let locale = "--locale=C.UTF-8 --locale-provider=icu --icu-locale=en-US";
    run("initdb", &format!("-D data -U postgres --no-sync --encoding=UTF8 {locale}"));
    run("postgres", "--single -D data -F -j -c timezone=UTC -c jit=off postgres");
    let decode =
        |line: &str| match aerodb_sql::JsonValue::parse(&line.replace("\\\\", "\\")).unwrap() {
            aerodb_sql::JsonValue::String(text) => text.to_string(),
            other => panic!("unexpected result {other}"),
        };
    fs::read_to_string(path.join("results")).unwrap().lines().map(decode).collect()
}
