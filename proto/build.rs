//! Compiles the .proto files with a compiler written in Rust, so that no `protoc` has to be
//! installed.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = [
        "backup.proto",
        "collection_parts.proto",
        "command.proto",
        "log.proto",
        "peer.proto",
        "sql.proto",
        "sql_catalog.proto",
        "transactions.proto",
    ]
    .map(|f| format!("proto/aerodb/v1/{f}"));
    for file in &files {
        println!("cargo:rerun-if-changed={file}");
    }
    let descriptors = protox::compile(files, ["proto"])?;
    // Use sorted maps, so that equal messages have equal bytes on every node.
    let mut config = tonic_prost_build::configure().bytes(".").btree_map(".");
    // Box these rare, large fields, which would otherwise enlarge every effect and outcome.
    for rare in
        ["schema", "next_schema", "defaults", "date_times", "past", "sql_table", "sql_definitions"]
    {
        config = config.boxed(format!("aerodb.v1.Collection.{rare}"));
    }
    for message in ["BeginRestore", "CollectionRestore"] {
        config = config.boxed(format!("aerodb.v1.{message}.definitions"));
    }
    config = config.boxed("aerodb.v1.CollectionInfo.collection").boxed("aerodb.v1.Refusal.sql");
    config = config.boxed("aerodb.v1.Command.cron_run").boxed("aerodb.v1.ChangeSettings.columns");
    config = config.boxed("aerodb.v1.Refusal.reason");
    for record in [
        "BuildIndex.sorted",
        "RunSql.connection",
        "SqlFailure.connection_state",
        "SqlResultSet.connection",
        "SqlTableSchema.access",
        "SqlTableSchema.declaration",
        "SqlTableSchema.translation",
        "SqlDefinitions.declaration",
        "SqlDefinitions.file_translation",
        "SqlDefinitions.login_access",
    ] {
        config = config.boxed(format!("aerodb.v1.{record}"));
    }
    config.compile_fds(descriptors)?;
    Ok(())
}
