//! The Finnish stemming algorithm of Snowball 2, which PostgreSQL uses. The earlier version in
//! `rust_stemmers` also takes hyphens and foreign letters for consonants.
//!
//! Each step removes at most one ending, which must lie in a *region* at the end of the word. A
//! list of endings is separated by spaces, and has each ending before its own suffixes.

const VOWELS: [char; 8] = ['a', 'e', 'i', 'o', 'u', 'y', 'ä', 'ö'];
const LONG_VOWELS: &str = "aa ee ii oo uu ää öö";
const VOWELS_WITH_I: &str = "ai ei ii oi ui äi öi";

/// Stems a lowercase word.
pub(super) fn stem_finnish(word: &str) -> String {
    let first_region = find_region(word, 0);
    let second_region = find_region(word, first_region);
    let mut stem = FinnishStem { text: word.to_owned(), first_region, second_region };
    stem.remove_particle();
    stem.remove_possessive();
    let had_case = stem.remove_case();
    stem.remove_degree("impi impa impä immi imma immä eja ejä mpi mpa mpä mmi mma mmä");
    if had_case {
        stem.remove_if("i j", |_, _| true);
    } else if stem.remove_if("t", |before, _| before.ends_with(VOWELS)) {
        stem.remove_degree("imma mma");
    }
    stem.normalize_end();
    stem.text
}

/// The offset after the first non-vowel that follows a vowel at or after `start`.
fn find_region(word: &str, start: usize) -> usize {
    let from_vowel = word[start..].trim_start_matches(|letter: char| !VOWELS.contains(&letter));
    let mut rest = from_vowel.trim_start_matches(VOWELS).chars();
    rest.next();
    word.len() - rest.as_str().len()
}

fn is_consonant(letter: char) -> bool {
    letter.is_ascii_lowercase() && !VOWELS.contains(&letter)
}

fn find_ending(text: &str, endings: &'static str) -> Option<&'static str> {
    endings.split(' ').find(|ending| text.ends_with(*ending))
}

fn has_ending(text: &str, endings: &'static str) -> bool {
    find_ending(text, endings).is_some()
}

/// What remains of a word, and the offsets at which its two regions start.
struct FinnishStem {
    text: String,
    first_region: usize,
    second_region: usize,
}

impl FinnishStem {
    fn read_region(&self, start: usize) -> &str {
        self.text.get(start..).unwrap_or_default()
    }

    /// Finds one of `endings` in the first region, and removes it if `accepts` returns true for the
    /// text before it and the ending. Returns whether it did.
    fn remove_if(&mut self, endings: &'static str, accepts: impl Fn(&str, &str) -> bool) -> bool {
        let Some(ending) = find_ending(self.read_region(self.first_region), endings) else {
            return false;
        };
        let start = self.text.len() - ending.len();
        let is_accepted = accepts(&self.text[..start], ending);
        if is_accepted {
            self.text.truncate(start);
        }
        is_accepted
    }

    fn remove_particle(&mut self) {
        let second_region = self.second_region;
        self.remove_if("kin kaan kään ko kö han hän pa pä sti", |before, ending| {
            if ending == "sti" {
                before.len() >= second_region
            } else {
                before.ends_with(VOWELS) || before.ends_with(['n', 't'])
            }
        });
    }

    fn remove_possessive(&mut self) {
        let is_translative = self.text.ends_with("kseni");
        let accepts = |before: &str, ending: &str| match ending {
            "si" => !before.ends_with('k'),
            "an" => has_ending(before, "ta ssa lla na"),
            "än" => has_ending(before, "tä ssä llä nä"),
            "en" => has_ending(before, "lle ine"),
            _ => true,
        };
        if self.remove_if("si ni nsa nsä mme nne an än en", accepts) && is_translative {
            // Restore the case ending `ksi`.
            self.text.pop();
            self.text.push('i');
        }
    }

    /// Returns whether the word had a case ending.
    fn remove_case(&mut self) -> bool {
        const ILLATIVES: &str = "han hen hin hon hän hön";
        if has_ending(self.read_region(self.first_region), ILLATIVES) {
            // The ending repeats the vowel before it.
            return self.remove_if(ILLATIVES, |before, ending| {
                before.ends_with(&ending[1..ending.len() - 1])
            });
        }
        if self.remove_if("siin den tten", |before, _| has_ending(before, VOWELS_WITH_I))
            || self.remove_if("seen", |before, _| has_ending(before, LONG_VOWELS))
        {
            return true;
        }
        if self.remove_if("n", |_, _| true) {
            if has_ending(&self.text, LONG_VOWELS) || self.text.ends_with("ie") {
                self.text.pop();
            }
            return true;
        }
        let endings = "tta ttä ssa ssä sta stä lla llä lta ltä lle ksi ine ta tä na nä a ä";
        self.remove_if(endings, |before, ending| match ending {
            "a" | "ä" => before.strip_suffix(VOWELS).is_some_and(|it| it.ends_with(is_consonant)),
            "tta" | "ttä" => before.ends_with('e'),
            _ => true,
        })
    }

    /// Removes a comparative, superlative or agent ending from the second region.
    fn remove_degree(&mut self, endings: &'static str) {
        if let Some(ending) = find_ending(self.read_region(self.second_region), endings) {
            self.remove_if(ending, |before, _| !ending.starts_with('m') || !before.ends_with("po"));
        }
    }

    /// Removes the final letters that vary between the forms of a word.
    fn normalize_end(&mut self) {
        let start = self.first_region;
        if has_ending(self.read_region(start), LONG_VOWELS) {
            self.text.pop();
        }
        self.remove_if("a ä e i", |before, _| before[start..].ends_with(is_consonant));
        self.remove_if("j", |before, _| before[start..].ends_with(['o', 'u']));
        self.remove_if("o", |before, _| before[start..].ends_with('j'));

        // Shorten the last consonant if it is doubled.
        let end = self.text.trim_end_matches(VOWELS).len();
        if let [.., previous, last] = self.text.as_bytes()[..end]
            && previous == last
            && is_consonant(char::from(last))
        {
            self.text.remove(end - 1);
        }
    }
}
