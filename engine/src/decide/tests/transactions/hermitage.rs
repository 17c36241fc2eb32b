//! The anomalies of Martin Kleppmann's Hermitage, at read committed, repeatable read and
//! serializable.
//!
//! A script line is `client action => expected`. Results that are separated by `|` belong to the
//! three isolation levels, in that order; the last one also applies to the remaining levels.
//!
//! `a`, `b` and `c` are connections, and `http` writes outside a transaction. The table is also
//! named `c`. `resume` continues an action that `waits`. Error 40001 is a serialization failure,
//! and 25P02 means that the transaction has already failed.

use super::*;

const RESET: &str = "
    a rollback
    b rollback
    c rollback
    http delete from c
    http insert into c (id, n) values ('1', 10), ('2', 20)";

const WRITE_CYCLES: &str = "
    a update c set n = 11 where id = '1'
    b update c set n = 12 where id = '1' => waits
    a update c set n = 21 where id = '2'
    a commit
    b resume => ok | error 40001
    b update c set n = 22 where id = '2' => ok | error 25P02
    b commit => ok | error 25P02
    c select n from c order by id => [[12],[22]] | [[11],[21]]";

const ABORTED_AND_INTERMEDIATE_READS: &str = "
    a update c set n = 101 where id = '1'
    b select n from c where id = '1' => [[10]]
    a rollback
    a update c set n = 101 where id = '1'
    b select n from c where id = '1' => [[10]]
    a update c set n = 11 where id = '1'
    a commit
    b select n from c where id = '1' => [[11]] | [[10]]";

const CIRCULAR_INFORMATION_FLOW: &str = "
    a update c set n = 11 where id = '1'
    b update c set n = 22 where id = '2'
    a select n from c where id = '2' => [[20]]
    b select n from c where id = '1' => [[10]]
    a commit
    b commit => ok | ok | error 40001";

const OBSERVED_TRANSACTION_VANISHES: &str = "
    a update c set n = n + 1
    b update c set n = n + 1 => waits
    a commit
    b resume => ok | error 40001
    c select n from c order by id => [[11],[21]]
    b commit => ok | error 25P02
    c select n from c order by id => [[12],[22]] | [[11],[21]]";

const PREDICATE_MANY_PRECEDERS: &str = "
    a select id from c where n = 30 => []
    b insert into c (id, n) values ('3', 30)
    b commit
    a select id from c where n % 3 = 0 => [[3]] | []";

/// At read committed, AeroDB runs the `DELETE` again, and finds that row 1 now has `n = 20`.
/// PostgreSQL deletes nothing, because it rechecks only the row that it found first.
const WRITE_PREDICATE: &str = "
    a update c set n = n + 10
    b delete from c where n = 20 returning id => waits
    a commit
    b resume => [[1]] | error 40001";

const LOST_UPDATE: &str = "
    a select n from c where id = '1'
    b select n from c where id = '1'
    a update c set n = 11 where id = '1'
    b update c set n = 11 where id = '1' => waits
    a commit
    b resume => ok | error 40001";

const READ_SKEW: &str = "
    a select n from c where id = '1' => [[10]]
    http update c set n = 30 - n
    a select n from c where id = '2' => [[10]] | [[20]]
    a delete from c where n = 20 => ok | error 40001";

const WRITE_SKEW: &str = "
    a select sum(n) from c
    b select sum(n) from c
    a update c set n = 11 where id = '1'
    b update c set n = 21 where id = '2'
    a commit
    b commit => ok | ok | error 40001";

const ANTI_DEPENDENCY_CYCLE: &str = "
    a select id from c where n % 3 = 0
    b select id from c where n % 3 = 0
    a insert into c (id, n) values ('3', 30)
    b insert into c (id, n) values ('4', 42)
    a commit
    b commit => ok | ok | error 40001";

const READ_ONLY_ANOMALY: &str = "
    a select sum(n) from c
    http update c set n = n + 5 where id = '2'
    c select sum(n) from c => [[35]]
    c commit
    a update c set n = 0 where id = '1'
    a commit => ok | ok | error 40001";

const UNRELATED_WRITES: &str = "
    a update c set n = nextval('tickets') where id = '1'
    b update c set n = nextval('tickets') where id = '2'
    a commit
    b commit";

const LOCK_BEFORE_THE_SNAPSHOT: &str = "
    a update c set n = 1
    b lock c => waits
    a commit
    b resume
    b update c set n = n + 1 returning n => [[2],[2]]
    b commit";

#[test]
fn each_isolation_level_prevents_its_anomalies() {
    use IsolationLevel::{ReadCommitted, RepeatableRead, Serializable};
    for isolation in [ReadCommitted, RepeatableRead, Serializable] {
        let mut clients = TestClients::new(isolation);
        for scenario in [
            WRITE_CYCLES,
            ABORTED_AND_INTERMEDIATE_READS,
            CIRCULAR_INFORMATION_FLOW,
            OBSERVED_TRANSACTION_VANISHES,
            PREDICATE_MANY_PRECEDERS,
            WRITE_PREDICATE,
            LOST_UPDATE,
            READ_SKEW,
            WRITE_SKEW,
            ANTI_DEPENDENCY_CYCLE,
            READ_ONLY_ANOMALY,
            UNRELATED_WRITES,
            LOCK_BEFORE_THE_SNAPSHOT,
        ] {
            clients.play(RESET);
            clients.play(scenario);
        }
        clients.finish();
    }
}
