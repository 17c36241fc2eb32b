//! Deliberately injected bugs, which check that the tests would find them. They exist only in
//! builds with `--cfg planted`, which only `jepsen planted` makes. There, the environment variable
//! `AERODB_PLANTED` lists the enabled ones. `jepsen planted --list` shows what each one models and
//! what catches it.

/// Whether the planted bug with this name is enabled. In normal builds it is false at compile time.
#[macro_export]
macro_rules! planted {
    ($name:literal) => {
        cfg!(planted) && $crate::planted::is_on($name)
    };
}

/// Implements [`planted!`] in a build with planted bugs.
pub fn is_on(name: &str) -> bool {
    static ON: std::sync::OnceLock<Vec<String>> = std::sync::OnceLock::new();
    let on = ON.get_or_init(|| {
        let names = std::env::var("AERODB_PLANTED").unwrap_or_default();
        names.split(',').map(|name| name.trim().to_owned()).collect()
    });
    on.iter().any(|on| on == name)
}
