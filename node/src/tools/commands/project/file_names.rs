//! Names of files. A thing may have characters in its name that some system allows in no file, and
//! names that differ in letter case only are one file on others.

use std::collections::BTreeSet;

use percent_encoding::{percent_decode_str, percent_encode_byte};

/// Devices of Windows: no file there has one of these names, whatever its ending. `COM` and `LPT`
/// come with a digit.
const DEVICES: [&str; 4] = ["aux", "con", "nul", "prn"];
const NUMBERED_DEVICES: [&str; 2] = ["com", "lpt"];

/// Letters of other alphabets have codes in names of up to so many bytes. In longer ones they stay:
/// the name of a file has at most 255 bytes.
const CODED_BYTES_MAX: usize = 80;

/// The name of a file for `name`, without its ending. `taken` has those of the folder in lower
/// case.
pub(super) fn file_name(name: &str, taken: &mut BTreeSet<String>) -> String {
    for encoded_bytes in usize::from(is_device(name))..=name.len() {
        let encoded = encode(name, encoded_bytes);
        if taken.insert(encoded.to_lowercase()) {
            return encoded;
        }
    }
    encode(name, name.len())
}

/// Whether Windows takes a file of this name for a device.
fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default().trim_end().to_ascii_lowercase();
    let number = NUMBERED_DEVICES.iter().find_map(|device| stem.strip_prefix(*device));
    DEVICES.contains(&&*stem)
        || number.is_some_and(|number| matches!(number.as_bytes(), [b'0'..=b'9']))
}

/// Percent-encodes the first bytes, and all characters that are not plain.
fn encode(name: &str, encoded_bytes: usize) -> String {
    let keeps_letters = name.len() > CODED_BYTES_MAX;
    let mut encoded = String::with_capacity(name.len());
    for (at, character) in name.char_indices() {
        let is_plain = character.is_ascii_alphanumeric()
            || "-_ ".contains(character)
            // Files that begin with a dot are hidden.
            || (character == '.' && at > 0)
            || (keeps_letters && !character.is_ascii() && character.is_alphabetic());
        if is_plain && at >= encoded_bytes {
            encoded.push(character);
        } else {
            encoded.extend(character.encode_utf8(&mut [0; 4]).bytes().map(percent_encode_byte));
        }
    }
    encoded
}

/// The name of the thing in the file `file`; `None` if no thing can have it.
pub(super) fn thing_name(file: &str) -> Option<String> {
    // The library passes malformed escapes through.
    let is_escape = |rest: &str| rest.bytes().take(2).filter(u8::is_ascii_hexdigit).count() == 2;
    if file.is_empty() || !file.split('%').skip(1).all(is_escape) {
        return None;
    }
    String::from_utf8(percent_decode_str(file).collect()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_lead_back_to_things() {
        let mut taken = BTreeSet::new();
        for (name, expected) in [
            ("Notes", "Notes"),
            ("notes", "%6Eotes"),
            ("room/1:*", "room%2F1%3A%2A"),
            (".hidden", "%2Ehidden"),
            ("v1.2 ä", "v1.2 %C3%A4"),
            ("50%", "50%25"),
            ("../../up", "%2E.%2F..%2Fup"),
            ("aux", "%61ux"),
            ("Com1.log", "%43om1.log"),
            ("common", "common"),
        ] {
            let file = file_name(name, &mut taken);
            assert_eq!(file, expected);
            assert_eq!(thing_name(&file).as_deref(), Some(name));
        }
        let long = "ж".repeat(64);
        let file = file_name(&long, &mut taken);
        assert!(file.len() < 250 && thing_name(&file) == Some(long), "{file}");
        for wrong in ["", "a%", "a%2", "a%zz", "%FF"] {
            assert_eq!(thing_name(wrong), None, "{wrong}");
        }
    }
}
