//! Removes accents for `unaccent`, by Unicode's compatibility decomposition (NFKD).
//!
//! The tables cover the characters that PostgreSQL 18 was observed to change. As in PostgreSQL 15,
//! a fraction gets no leading space.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;

use unicode_normalization::char::decompose_compatible;

/// Plain spellings, each with the characters that Unicode does not decompose into it.
#[rustfmt::skip]
const SPELLINGS: &[(&str, &str)] = &[
    // Mostly the letters in the character's Unicode name, as in "L WITH STROKE".
    ("A", "Ⱥᴀ"), ("a", "ᶏẚⱥ"), ("AA", "Ꜳ"), ("aa", "ꜳ"), ("AE", "Æᴁ"), ("ae", "æ"),
    ("AO", "Ꜵ"), ("ao", "ꜵ"), ("AU", "Ꜷ"), ("au", "ꜷ"), ("AV", "ꜸꜺ"), ("av", "ꜹꜻ"),
    ("AY", "Ꜽ"), ("ay", "ꜽ"), ("B", "ƁƂɃʙᴃ"), ("b", "ƀƃɓᵬᶀ"), ("C", "ƇȻᴄꞒ"),
    ("c", "ƈȼɕꞓ"), ("CE", "₠"), ("Cr", "₢"), ("D", "ÐĐƉƊƋᴅᴆꝹ"), ("d", "ðđƌȡɖɗᵭᶁᶑꝱꝺ"),
    ("db", "ȸ"), ("dz", "ʣʥ"), ("E", "ƐɆᴇ"), ("e", "ɇɛᶒᶓⱸ"), ("F", "ƑꜰꝻ"),
    ("f", "ƒᵮᶂꝼ"), ("G", "ƓǤɢʛꞠ"), ("g", "ǥɠɡᶃꞡ"), ("H", "ĦʜⱧꞪ"), ("h", "ħɦɧⱨ"),
    ("hv", "ƕ"), ("I", "ƖƗɪᵻ"), ("i", "ıɨᶖ"), ("J", "Ɉᴊ"), ("j", "ȷɉɟʝ"),
    ("K", "ƘᴋⱩꝀꝂꝄꞢ"), ("k", "ƙᶄⱪꝁꝃꝅꞣ"), ("L", "ĿŁȽʟᴌⱠⱢꝆꝈ"), ("l", "ŀłƚȴɫɬɭᶅⱡꝇꝉꝲ"),
    ("LL", "Ỻ"), ("ll", "ỻ"), ("ls", "ʪ"), ("lz", "ʫ"), ("M", "ᴍⱮ"), ("m", "ɱᵯᶆꝳ"),
    ("N", "ŊƝɴꞐꞤ"), ("n", "ŋƞȵɲɳᵰᶇꝴꞑꞥ"), ("O", "ØᴏꝊꝌ"), ("o", "øⱺꝋꝍ"), ("OE", "Œɶ"),
    ("oe", "œ"), ("OI", "Ƣ"), ("oi", "ƣ"), ("OO", "Ꝏ"), ("oo", "ꝏ"), ("P", "Ƥᴘ℘ⱣꝐꝒꝔ"),
    ("p", "ƥᵱᵽᶈꝑꝓꝕ"), ("pH", "㏗"), ("Pts", "₧"), ("Q", "ꝖꝘ"), ("q", "ĸʠꝗꝙ"),
    ("qp", "ȹ"), ("R", "ɌʀⱤꝶꞦ"), ("r", "ɍɼɽɾᵲᵳᶉꝵꞧ"), ("Rs", "₹"), ("Rx", "℞"),
    ("S", "ⱾꜱꞨ"), ("s", "ȿʂᵴᶊẜẝꞩ"), ("SS", "ẞ"), ("ss", "ß"), ("T", "ŦƬƮȾᴛꞆ"),
    ("t", "ŧƫƭȶʈᵵⱦꝷꞇ"), ("TH", "ÞꝤꝦ"), ("th", "þᵺꝥꝧ"), ("TL", "₺"), ("ts", "ʦ"),
    ("U", "Ʉᴜᵾ"), ("u", "ʉᶙ"), ("ue", "ᵫ"), ("V", "ƲᴠỼꝞ"), ("v", "ʋᶌỽⱱⱴꝟ"),
    ("VY", "Ꝡ"), ("vy", "ꝡ"), ("W", "ᴡⱲ"), ("w", "ⱳ"), ("x", "ᶍ"), ("Y", "ƳɎʏỾ"),
    ("y", "ƴɏỿ"), ("Z", "ƵȤᴢⱫⱿ"), ("z", "ƶȥɀʐʑᵶᶎⱬ"),
    // Punctuation and symbols.
    ("!", "¡"), ("\"", "ʺ“”‟″〝〞"), ("'", "ʹʻʼʽˈ‘’‛′"), ("((", "⦅"), ("(C)", "©"),
    ("(P)", "℗"), ("(R)", "®"), ("))", "⦆"), ("*", "×⁎"), ("+", "˖"), ("+/-", "±"),
    (",", "‚、"), (",,", "„"), ("-", "\u{ad}˗‐‒–—―−"), ("->", "￫"), (".", "。"),
    ("/", "÷⁄∕"), ("0", "〇"), (":", "ː"), ("<", "˂‹〈"), ("<-", "￩"), ("<<", "«≪《"),
    (">", "˃›〉"), (">>", "»≫》"), ("?", "¿"), ("[", "⁅〔〘〚"), ("\\", "∖"),
    ("]", "⁆〕〙〛"), ("^", "˄ˆ"), ("`", "ˋ"), ("Fr.", "₣"), ("L.", "₤"), ("|", "∣"),
    ("||", "‖∥"), ("~", "˜"),
];

/// The code points that are decomposed, in ascending order. They are forms of Latin and Greek
/// letters, digits and punctuation, and the Cyrillic `ё`.
#[rustfmt::skip]
const DECOMPOSED: &[RangeInclusive<u32>] = &[
    0xaa..=0xaa, 0xb5..=0xb5, 0xba..=0x1e1, 0x1e6..=0x1ed, 0x1f0..=0x1fb, 0x200..=0x2b0,
    0x2b2..=0x2b3, 0x2b7..=0x2b8, 0x2e1..=0x2e3, 0x386..=0x386, 0x388..=0x3d2, 0x3d5..=0x3f9,
    0x401..=0x401, 0x451..=0x451, 0x1d2c..=0x1d2c, 0x1d2e..=0x1d31, 0x1d33..=0x1d3c,
    0x1d3e..=0x1d43, 0x1d47..=0x1d49, 0x1d4d..=0x1d50, 0x1d52..=0x1d52, 0x1d56..=0x1d58,
    0x1d5b..=0x1d5b, 0x1d5d..=0x1d6a, 0x1d9c..=0x1d9c, 0x1da0..=0x1da0, 0x1dbb..=0x1dbb,
    0x1dbf..=0x1e99, 0x1ea0..=0x1fbc, 0x1fbe..=0x1fbe, 0x1fc2..=0x1fcc, 0x1fd0..=0x1fdb,
    0x1fe0..=0x1fec, 0x1ff2..=0x1ffc, 0x2011..=0x2011, 0x2024..=0x2026, 0x203c..=0x203c,
    0x2047..=0x2049, 0x2071..=0x2071, 0x207f..=0x207f, 0x2090..=0x2093, 0x2095..=0x209c,
    0x2100..=0x2106, 0x2109..=0x210e, 0x2110..=0x211d, 0x2121..=0x2121, 0x2124..=0x2134,
    0x2139..=0x213f, 0x2145..=0x2189, 0x2474..=0x24b5, 0x2a74..=0x2a76, 0x2c7c..=0x2c7d,
    0x3371..=0x3377, 0x337a..=0x337a, 0x3380..=0x3381, 0x3383..=0x338b, 0x338e..=0x3394,
    0x3399..=0x339a, 0x339c..=0x339e, 0x33a7..=0x33a7, 0x33a9..=0x33ae, 0x33b0..=0x33b1,
    0x33b3..=0x33b5, 0x33b7..=0x33bb, 0x33bd..=0x33bf, 0x33c2..=0x33df, 0xa7f2..=0xa7f4,
    0xfb00..=0xfb06, 0xfe10..=0xfe16, 0xfe19..=0xfe32, 0xfe35..=0xfe3a, 0xfe3d..=0xfe40,
    0xfe47..=0xfe48, 0xfe50..=0xfe6b, 0xff01..=0xff61, 0xff64..=0xff64, 0x107a5..=0x107a5,
    0x1d400..=0x1d6a3, 0x1d6a8..=0x1d6b8, 0x1d6ba..=0x1d6c0, 0x1d6c2..=0x1d6da, 0x1d6e2..=0x1d6f2,
    0x1d6f4..=0x1d6fa, 0x1d6fc..=0x1d714, 0x1d71c..=0x1d72c, 0x1d72e..=0x1d734, 0x1d736..=0x1d74e,
    0x1d756..=0x1d766, 0x1d768..=0x1d76e, 0x1d770..=0x1d788, 0x1d790..=0x1d7a0, 0x1d7a2..=0x1d7a8,
    0x1d7aa..=0x1d7c2, 0x1f100..=0x1f129,
];

static SPELLING_BY_CHARACTER: LazyLock<BTreeMap<char, &'static str>> = LazyLock::new(|| {
    let mut spellings = BTreeMap::new();
    for (spelling, characters) in SPELLINGS {
        spellings.extend(characters.chars().map(|character| (character, *spelling)));
    }
    spellings
});

fn find_spelling(character: char) -> Option<&'static str> {
    match character {
        // Combining accents and enclosing marks.
        '\u{300}'..='\u{362}' | '\u{20dd}'..='\u{20e0}' | '\u{20e2}'..='\u{20e4}' => Some(""),
        _ => SPELLING_BY_CHARACTER.get(&character).copied(),
    }
}

fn is_decomposed(character: char) -> bool {
    let code = u32::from(character);
    let at = DECOMPOSED.partition_point(|range| *range.end() < code);
    DECOMPOSED.get(at).is_some_and(|range| range.contains(&code))
}

pub(in crate::builtins) fn remove_accents(text: &str) -> String {
    let mut plain = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_ascii() {
            plain.push(character);
        } else if let Some(spelling) = find_spelling(character) {
            plain.push_str(spelling);
        } else if is_decomposed(character) {
            decompose_compatible(character, |part| match find_spelling(part) {
                Some(spelling) => plain.push_str(spelling),
                None => plain.push(part),
            });
        } else {
            plain.push(character);
        }
    }
    plain
}
