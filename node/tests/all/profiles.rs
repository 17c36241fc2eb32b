//! Production builds inherit the package overrides of the development build.
//!
//! `release` is the development profile, which lowers the optimization level of some packages to
//! compile faster. The production profile, `dist`, must override each of them.

#[test]
fn production_does_not_inherit_a_low_optimization_level() {
    let manifest: toml::Table = include_str!("../../../Cargo.toml").parse().unwrap();
    let list_overrides =
        |profile: &str| manifest["profile"][profile]["package"].as_table().unwrap();
    let read_level = |settings: &toml::Value| settings.get("opt-level")?.as_integer();
    for (package, settings) in list_overrides("release") {
        if read_level(settings).is_some_and(|level| level < 3) {
            let level = list_overrides("dist").get(package).and_then(|it| it.get("opt-level"));
            assert!(level.is_some(), "set the level of {package} in [profile.dist.package]");
        }
    }
}
