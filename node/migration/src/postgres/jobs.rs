//! The jobs of `pg_cron`, which are the rows of `cron.job`.

use aerodb_ddl::AdoptionPlan;
use aerodb_sql::catalog::names::quote_string;

use crate::postgres::table_reader::{NamedRow, TableReader};
use crate::{NoteCause, NoteKind, NoteSubject, PlanNote, SourceError};

/// The roles whose rights a job has in AeroDB.
const OWNERS: [&str; 2] = ["postgres", "supabase_admin"];
/// The database of a Supabase project. A job for another one must not run on the migrated tables.
const DATABASE: &str = "postgres";

/// A row of `cron.job`.
struct SourceJob {
    name: String,
    schedule: String,
    command: String,
    role: String,
    database: String,
    is_active: bool,
}

fn read_job(row: &NamedRow<'_>) -> Result<SourceJob, SourceError> {
    let require = |column: &str| {
        row.text(column).ok_or_else(|| SourceError::new(format!("a job has no {column}")))
    };
    Ok(SourceJob {
        // Scheduling a job again replaces it only if it has a name.
        name: match row.text("jobname") {
            Some(name) => name,
            None => format!("job-{}", require("jobid")?),
        },
        schedule: require("schedule")?,
        command: require("command")?,
        role: row.text("username").unwrap_or_else(|| OWNERS[0].to_owned()),
        database: row.text("database").unwrap_or_else(|| DATABASE.to_owned()),
        is_active: !matches!(row.get("active"), Some("f" | "false")),
    })
}

/// Adds the active jobs to `adoption`, and a note about each job.
pub(crate) fn add_jobs(mut rows: TableReader<'_>, adoption: &mut AdoptionPlan) {
    let notes = &mut adoption.plan.notes;
    let extension = NoteSubject::Extension("pg_cron".to_owned());
    if !rows.is_there() {
        for note in notes.iter_mut().filter(|note| note.subject == extension) {
            "the source lacks the rows of cron.job, so its jobs are unknown"
                .clone_into(&mut note.text);
            "add the output of `pg_dump --data-only --table cron.job`".clone_into(&mut note.advice);
        }
        return;
    }
    notes.retain(|note| note.subject != extension);
    let mut seen = std::collections::BTreeSet::new();
    while let Some(read) = rows.next_named(read_job) {
        let job = match read {
            Ok(job) => job,
            Err(error) => {
                notes
                    .push(PlanNote::new(NoteKind::Missing, "jobs", error.problem).at(&error.place));
                continue;
            }
        };
        let subject = NoteSubject::Job(job.name.clone());
        // Several dumps can contain the same job.
        if !seen.insert([&job.name, &job.role, &job.database, &job.command].map(String::clone)) {
            continue;
        }
        if notes.iter().any(|note| note.subject == subject) {
            let text = format!("another job, which runs as {}, has the same name", job.role);
            let note = PlanNote::new(NoteKind::Missing, subject, text);
            notes.push(note.advise("call `cron.schedule` with another name"));
            continue;
        }
        notes.push(if !job.is_active {
            PlanNote::new(
                NoteKind::Differs,
                subject,
                "it is skipped without effect: it is inactive",
            )
            .because(NoteCause::Informational)
        } else if job.database != DATABASE {
            let text = format!("it runs in the database {}, not in {DATABASE}", job.database);
            PlanNote::new(NoteKind::Missing, subject, text)
                .advise("if that is the migrated database, call `cron.schedule` with `aerodb sql`")
        } else if OWNERS.contains(&job.role.as_str()) {
            let arguments = [&job.name, &job.schedule, &job.command].map(|it| quote_string(it));
            let statement = format!("select cron.schedule({})", arguments.join(", "));
            adoption.jobs.push((job.name, statement));
            let text = "it is scheduled once all rows are in place, and also keeps running in the \
                        source";
            PlanNote::new(NoteKind::Differs, subject, text)
                .because(NoteCause::Informational)
                .advise("until the cutover, call `cron.unschedule` on one side if it must run once")
        } else {
            let text = format!("it runs as {}, but would get the rights of postgres", job.role);
            PlanNote::new(NoteKind::Missing, subject, text)
                .advise("if that is safe, call `cron.schedule` with `aerodb sql`")
        });
    }
}
