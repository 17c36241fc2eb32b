//! Exports and imports the whole state as key-value pairs, for backup and restore. Unlike the files
//! of a checkpoint, the pairs are identical on every node.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::Engine;
use crate::storage::error::Error;
use crate::storage::kv::{Cf, KvScan, KvStore, StoreEnv};
use crate::storage::state::SPEC;

/// Greater than every key: a collection number has four bytes, and no ID starts with 0xff.
pub(super) const KEYS_END: [u8; 5] = [u8::MAX; 5];

/// Receives the column family, key and value of each pair.
pub type PairVisitor<'v> = dyn FnMut(u8, &[u8], &[u8]) -> io::Result<()> + 'v;

impl Engine {
    /// Passes all pairs of the checkpoint copy in `dir` to `take`, ordered by column family and
    /// key.
    ///
    /// # Errors
    /// When the copy is damaged, and the first error of `take`.
    pub fn read_pairs(&self, dir: &Path, take: &mut PairVisitor<'_>) -> io::Result<()> {
        let store = self.env.open_read_only(dir, &SPEC)?;
        let snapshot = store.snapshot();
        for family in (0..).take(SPEC.families.len()) {
            let mut scan = snapshot.scan(Cf(family), &[], &KEYS_END, false);
            while let Some((key, value)) = scan.next()? {
                take(family, key, value)?;
            }
        }
        Ok(())
    }
}

/// A new state that is being filled with pairs.
pub struct StateLoader(Arc<dyn KvStore>);

impl StateLoader {
    /// Creates a state in the directory `dir`, which must not exist.
    ///
    /// # Errors
    /// When it exists or cannot be written.
    pub fn create(env: &dyn StoreEnv, dir: &Path) -> Result<Self, Error> {
        Ok(Self(env.open(&Engine::create_store_dir(dir)?, &SPEC)?))
    }

    /// Adds `pairs`, sorted by key, to a column family. Several threads can load disjoint key
    /// ranges concurrently.
    ///
    /// # Errors
    /// When this version does not know the family, `pairs` cannot be read, or the disk fails.
    pub fn load(&self, family: u32, pairs: &mut dyn KvScan) -> Result<(), Error> {
        let known =
            u8::try_from(family).ok().filter(|known| usize::from(*known) < SPEC.families.len());
        let family = known.ok_or_else(|| {
            Error::UnknownOperation(format!("key-value pairs of unknown column family {family}"))
        })?;
        Ok(self.0.load(Cf(family), pairs)?)
    }

    /// Flushes the state, after which [`Engine::open`] can open it.
    ///
    /// # Errors
    /// When the disk fails.
    pub fn finish(self) -> Result<(), Error> {
        Ok(self.0.flush()?)
    }
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;
    use crate::base::limits::Limits;
    use crate::storage::kv::{self, KeyValue};
    use crate::testing::{TestLeader, env, put};

    type Pair = (Vec<u8>, Vec<u8>);

    /// Pairs in memory, and the one that was returned last.
    struct PairList(std::vec::IntoIter<Pair>, Pair);

    impl KvScan for PairList {
        fn next(&mut self) -> kv::Result<Option<KeyValue<'_>>> {
            let Some(pair) = self.0.next() else { return Ok(None) };
            self.1 = pair;
            Ok(Some((&*self.1.0, &*self.1.1)))
        }
    }

    #[test]
    fn state_is_put_together_from_its_pairs() {
        let mut source = TestLeader::new();
        for n in 0..300 {
            source.submit(&put("c", &(n % 70).to_string(), &format!(r#"{{"n":{n}}}"#)));
        }
        let dir = TempDir::new().unwrap();
        let (copy, state) = (dir.path().join("copy"), dir.path().join("state"));
        source.node.engine().checkpoint(&copy).unwrap();
        let mut families = vec![Vec::new(); SPEC.families.len()];
        let mut take = |family: u8, key: &[u8], value: &[u8]| {
            families[usize::from(family)].push((key.to_vec(), value.to_vec()));
            Ok(())
        };
        source.node.engine().read_pairs(&copy, &mut take).unwrap();

        let loader = StateLoader::create(&*env(), &state).unwrap();
        for (family, mut pairs) in (0..).zip(families) {
            // Load two key ranges, the later one first.
            let later = pairs.split_off(pairs.len() / 2);
            for part in [later, pairs] {
                loader.load(family, &mut PairList(part.into_iter(), Pair::default())).unwrap();
            }
        }
        assert!(loader.load(99, &mut PairList(Vec::new().into_iter(), Pair::default())).is_err());
        loader.finish().unwrap();
        let engine = Engine::open(env(), &state, Limits::default()).unwrap();
        assert_eq!(engine.view().unwrap().digest().unwrap(), source.node.digest());
    }
}
