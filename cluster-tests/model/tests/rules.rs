//! With all rules every state is right; without any one of them, some state is not.

#![allow(clippy::unwrap_used)]

use clap::ValueEnum;
use decide_model::detached::{DetachedModel, OmittedDetachedRule};
use decide_model::hidden::{HiddenModel, OmittedHiddenRule};
use decide_model::locks::{LockModel, OmittedLockRule};
use decide_model::print::PrintedTrace;
use decide_model::rules::OmittedRule;
use decide_model::{DecideModel, config, run};

/// Visits every state within the bounds called `name`.
fn holds(name: &str) {
    let model = DecideModel::new(config::named(name).unwrap());
    let report = run::check(&model, false);
    if let Some((property, steps)) = report.broken.first() {
        panic!("{name}: broken: {property}\n{}", PrintedTrace { model: &model, steps });
    }
    assert_eq!(report.missing, [] as [&str; 0], "{name}: what must happen in some run");
    eprintln!("{name}: {report}");
}

/// Leaves rules out, one at a time; each must do the harm that is known of it.
fn bites(rules: &[OmittedRule]) {
    for &rule in rules {
        let model = DecideModel::without(rule);
        let report = run::check(&model, true);
        let found = report.broken.first().map(|(property, _)| *property);
        assert_eq!(found, rule.wrong().map(|wrong| wrong.property()), "{rule:?}: {report}");
        eprintln!("{rule:?}: {report}; {}", found.unwrap_or("nothing goes wrong"));
    }
}

#[test]
fn detached_runs_hold() {
    let report = run::check(&DetachedModel { omitted: None }, true);
    assert!(report.broken.is_empty(), "{:#?}", report.broken);
    assert_eq!(report.missing, [] as [&str; 0], "what must happen in some run");
    eprintln!("{report}");
}

#[test]
fn detached_runs_need_each_rule() {
    for &rule in OmittedDetachedRule::value_variants() {
        let report = run::check(&DetachedModel { omitted: Some(rule) }, true);
        let violated: Vec<&str> = report.broken.iter().map(|(property, _)| *property).collect();
        assert_eq!(violated, [rule.property()], "{rule:?}: {report}");
    }
}

#[test]
fn locks_hold() {
    let report = run::check(&LockModel { omitted: None }, true);
    assert!(report.broken.is_empty(), "{:#?}", report.broken);
    assert_eq!(report.missing, [] as [&str; 0], "what must happen in some run");
    eprintln!("{report}");
}

#[test]
fn locks_need_each_rule() {
    for &rule in OmittedLockRule::value_variants() {
        let report = run::check(&LockModel { omitted: Some(rule) }, true);
        let violated: Vec<&str> = report.broken.iter().map(|(property, _)| *property).collect();
        assert_eq!(violated, [rule.property()], "{rule:?}: {report}");
    }
}

#[test]
fn hidden_writes_hold() {
    let report = run::check(&HiddenModel { omitted: None }, true);
    assert!(report.broken.is_empty(), "{:#?}", report.broken);
    assert_eq!(report.missing, [] as [&str; 0], "what must happen in some run");
    eprintln!("{report}");
}

#[test]
fn hidden_writes_need_each_rule() {
    for &rule in OmittedHiddenRule::value_variants() {
        let report = run::check(&HiddenModel { omitted: Some(rule) }, true);
        let violated: Vec<&str> = report.broken.iter().map(|(property, _)| *property).collect();
        assert_eq!(violated, [rule.property()], "{rule:?}: {report}");
    }
}

macro_rules! holds {
    ($($test:ident = $name:literal;)*) => {
        $(#[test] fn $test() { holds($name); })*

        /// Every bounds that take seconds are in a test.
        #[test]
        fn no_bounds_are_left_out() {
            let tested = [$($name),*];
            for config in config::all().iter().filter(|config| !config.wide) {
                assert!(tested.contains(&config.name), "{}", config.name);
            }
        }
    };
}

holds! {
    epochs_hold = "epochs";
    leaders_hold = "leaders";
    terms_hold = "terms";
    deposed_leaders_hold = "deposed";
    transfers_hold = "transfer";
    reads_hold = "reads";
    reads_of_former_terms_hold = "reads-terms";
    linearizable_reads_hold = "linearizable";
    retries_hold = "retries";
    duplicates_hold = "duplicates";
    acknowledgements_hold = "acknowledged";
    sessions_hold = "sessions";
    replaced_sessions_hold = "replaced";
    requests_that_are_given_up_hold = "given-up";
    restarts_hold = "restarts";
    keys_hold = "keys";
    keyed_noops_hold = "keyed-noops";
}

macro_rules! bites {
    ($($test:ident = [$($rule:ident),*];)*) => {
        $(#[test] fn $test() { bites(&[$(OmittedRule::$rule),*]); })*

        #[test]
        fn no_rule_is_left_out() {
            let tested = [$($(OmittedRule::$rule),*),*];
            for rule in OmittedRule::value_variants() {
                assert!(tested.contains(rule), "{rule:?}");
            }
        }
    };
}

bites! {
    rule_1_bites = [BeginEarly, OutOfOrder, NotBoundToLeader];
    rule_2_bites = [BaseSeq, DecidedTerm];
    rule_3_bites = [VoidAcknowledged, NotBarred];
    rule_4_bites = [NoReadIndex, RoundUnderWay, AnyTerm, TermOfWatch, NotApplied];
    reads_bite = [ReadNotConfirmed, ReadNotReached];
    rule_5_bites_by_numbers = [NumbersForgotten, NewNumber, TermOfTask, LowerAttempt, FirstAttemptTwice];
    rule_5_bites_by_acknowledgements = [Acknowledged, AcksFirst];
    rule_5_bites_by_sessions = [EndedSession, MovesOver, SharedEntry];
    rule_6_bites = [KeysForgotten, PendingKeys, KeyBody, KeyedNoop];
    what_another_rule_covers_does_not_bite = [DecidedTermAlone, NoStandstill, NotDrained, AttemptsForgottenEarly];
}
