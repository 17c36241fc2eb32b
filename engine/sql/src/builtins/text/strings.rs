//! Built-in functions on `text` and `bytea`, and the path helpers of Supabase Storage. [`register`]
//! maps their SQL names to the helpers above it. Pattern matching is in `patterns`.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use aerodb_search::unicode17;

use crate::base::quoting::{quote_ident, quote_string};
use crate::base::sqlstate::{INVALID_PARAMETER_VALUE, NULL_VALUE_NOT_ALLOWED};
use crate::base::{SqlResult, sqlstate};
use crate::builtins::{AggregateKind, CallContext, FunctionRegistry};
use crate::value::SqlValue::*;
use crate::value::bytes::decode_escapes;
use crate::value::{SqlType, SqlValue};

/// PostgreSQL breaks base64 into lines of this length.
const BASE64_LINE_CHARS: usize = 76;
/// The cost of checking whether a name is a keyword.
const KEYWORD_UNITS: usize = 32;

fn text(text: impl Into<std::sync::Arc<str>>) -> SqlResult<SqlValue> {
    Ok(Text(text.into()))
}

fn count_chars(value: &SqlValue) -> i64 {
    value.str().chars().count() as i64
}

/// The characters from `start` to before `end`, counted from 0.
fn slice(value: &SqlValue, start: i64, end: i64) -> String {
    value.str().chars().take(end.max(0) as usize).skip(start.max(0) as usize).collect()
}

fn substring(value: &SqlValue, from: i64, count: Option<i64>) -> SqlResult<String> {
    if count.is_some_and(i64::is_negative) {
        bail!(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed");
    }
    Ok(slice(value, from - 1, count.map_or(i64::MAX, |count| from - 1 + count)))
}

/// Maps case one character at a time, as PostgreSQL does.
pub(in crate::builtins) fn change_case(character: char, is_upper: bool) -> char {
    if character.is_ascii() {
        return if is_upper {
            character.to_ascii_uppercase()
        } else {
            character.to_ascii_lowercase()
        };
    }
    let mut upper = unicode17::uppercase(character);
    // Keep a character whose upper case has several characters, such as `ß`.
    let mapped = if is_upper {
        upper.next().filter(|_| upper.next().is_none())
    } else {
        unicode17::lowercase(character).next()
    };
    mapped.unwrap_or(character)
}

fn trim(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    trims_start: bool,
    trims_end: bool,
) -> SqlResult<SqlValue> {
    context.meter().spend(arguments[1].str().len())?;
    let set: BTreeSet<_> = arguments[1].str().chars().collect();
    text(
        arguments[0]
            .str()
            .trim_start_matches(|it| trims_start && set.contains(&it))
            .trim_end_matches(|it| trims_end && set.contains(&it)),
    )
}

fn pad(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
    is_left: bool,
) -> SqlResult<SqlValue> {
    let (length, missing) =
        (arguments[1].int(), (arguments[1].int() - count_chars(&arguments[0])).max(0) as usize);
    context.meter().reserve(missing * 4)?;
    let (kept, fill) = (
        slice(&arguments[0], 0, length),
        arguments[2].str().chars().cycle().take(missing).collect::<String>(),
    );
    text(if is_left { fill + &kept } else { kept + &fill })
}

fn split<'t>(whole: &'t str, delimiter: &'t str) -> Box<dyn Iterator<Item = &'t str> + 't> {
    if delimiter.is_empty() {
        Box::new(std::iter::once(whole))
    } else {
        Box::new(whole.split(delimiter))
    }
}

fn concatenate(
    context: &mut CallContext<'_, '_>,
    values: &[SqlValue],
    separator: &str,
) -> SqlResult<SqlValue> {
    context.meter().reserve(values.len() * separator.len())?;
    text(
        values
            .iter()
            .filter(|it| !it.is_null())
            .map(|it| context.format(it))
            .collect::<SqlResult<Vec<_>>>()?
            .join(separator),
    )
}

fn quote_literal(value: &str) -> String {
    let prefix = if value.contains('\\') { "E" } else { "" };
    format!("{prefix}{}", quote_string(&value.replace('\\', "\\\\")))
}

fn quote_value(context: &mut CallContext<'_, '_>, arguments: &[SqlValue]) -> SqlResult<SqlValue> {
    let value = arguments[0].clone().cast(&SqlType::Unknown, &SqlType::Text, context.meter())?;
    text(quote_literal(value.str()))
}

/// Reads the specifiers of `format`, which have the form `%[position$][-][width]type`.
struct TemplateReader<'t> {
    rest: &'t str,
    arguments: &'t [SqlValue],
    /// The position of the argument that was used last.
    used: usize,
}

impl<'t> TemplateReader<'t> {
    fn eat(&mut self, symbol: char) -> bool {
        let Some(rest) = self.rest.strip_prefix(symbol) else { return false };
        self.rest = rest;
        true
    }

    /// Consumes a number if `suffix` follows it.
    fn read_number(&mut self, suffix: &str) -> SqlResult<Option<i64>> {
        let length = self.rest.bytes().take_while(u8::is_ascii_digit).count();
        let (digits, after) = self.rest.split_at(length);
        if digits.is_empty() || !after.starts_with(suffix) {
            return Ok(None);
        }
        self.rest = &after[suffix.len()..];
        Ok(Some(SqlValue::parse(digits, &SqlType::Int4)?.int()))
    }

    /// The argument at `position`, or else the next one.
    fn take_argument(&mut self, position: Option<i64>) -> SqlResult<&'t SqlValue> {
        self.used = position.map_or(self.used + 1, |it| it as usize);
        if self.used == 0 {
            bail!(INVALID_PARAMETER_VALUE, "the arguments of format() are numbered from 1");
        }
        let argument = self.arguments.get(self.used);
        argument.ok_or_else(|| error!(INVALID_PARAMETER_VALUE, "too few arguments for format()"))
    }

    /// Reads the flags and the width. The result is negative if the padding follows the value.
    fn read_width(&mut self, context: &mut CallContext<'_, '_>) -> SqlResult<i64> {
        let is_left_justified = self.rest.starts_with('-');
        self.rest = self.rest.trim_start_matches('-');
        let width = if self.eat('*') {
            let position = self.read_number("$")?;
            match self.take_argument(position)? {
                Null => 0,
                width => {
                    context.spend(width.measure().0 / 8)?;
                    SqlValue::parse(&context.format(width)?, &SqlType::Int4)?.int()
                }
            }
        } else {
            self.read_number("")?.unwrap_or(0)
        };
        Ok(if is_left_justified { -width.abs() } else { width })
    }

    /// Formats the specifier after a `%`.
    fn read_field(&mut self, context: &mut CallContext<'_, '_>) -> SqlResult<String> {
        if self.eat('%') {
            return Ok("%".to_owned());
        }
        let position = self.read_number("$")?;
        let width = self.read_width(context)?;
        let Some(kind) = ['s', 'I', 'L'].into_iter().find(|kind| self.eat(*kind)) else {
            bail!(INVALID_PARAMETER_VALUE, "unrecognized format() type specifier");
        };
        let field = match (kind, self.take_argument(position)?) {
            ('L', Null) => "NULL".to_owned(),
            ('L', value) => quote_literal(&context.format(value)?),
            ('I', Null) => bail!(
                NULL_VALUE_NOT_ALLOWED,
                "null values cannot be formatted as an SQL identifier"
            ),
            ('I', value) => {
                context.spend(KEYWORD_UNITS)?;
                quote_ident(&context.format(value)?)
            }
            (_, value) => context.format(value)?,
        };
        let missing = (width.unsigned_abs() as usize).saturating_sub(field.chars().count());
        context.meter().reserve(field.len() + missing)?;
        let padding = " ".repeat(missing);
        Ok(if width < 0 { field + &padding } else { padding + &field })
    }
}

/// `format(template, ...)`.
fn format_template(
    context: &mut CallContext<'_, '_>,
    arguments: &[SqlValue],
) -> SqlResult<SqlValue> {
    let Text(template) = &arguments[0] else { return Ok(Null) };
    let mut reader = TemplateReader { rest: template, arguments, used: 0 };
    let mut output = String::new();
    while let Some((before, after)) = reader.rest.split_once('%') {
        context.spend(2)?;
        reader.rest = after;
        output += before;
        output += &reader.read_field(context)?;
        context.meter().check_memory(output.len())?;
    }
    text(output + reader.rest)
}

/// Consumes an identifier, and returns it unquoted or in lower case.
fn read_identifier(rest: &mut &str) -> Option<String> {
    let mut parts = Vec::new();
    while let Some(quoted) = rest.strip_prefix('"') {
        let (part, after) = quoted.split_once('"')?;
        parts.push(part);
        *rest = after;
    }
    let is_letter = |it: char| it.is_ascii_alphabetic() || it == '_' || !it.is_ascii();
    if !parts.is_empty() || !rest.starts_with(is_letter) {
        return Some(parts.join("\"")).filter(|name| !name.is_empty());
    }
    let end = rest.find(|it: char| !is_letter(it) && !it.is_ascii_digit() && it != '$');
    let (name, after) = rest.split_at(end.unwrap_or(rest.len()));
    *rest = after;
    Some(name.to_ascii_lowercase())
}

/// `parse_ident(name, is_strict)`.
fn split_identifier(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let mut rest = a[0].str().trim_ascii();
    context.meter().reserve(rest.len() * size_of::<SqlValue>())?;
    let mut names = Vec::new();
    while let Some(name) = read_identifier(&mut rest) {
        names.push(SqlValue::text(name));
        match rest.trim_ascii_start().strip_prefix('.') {
            Some(after) => rest = after.trim_ascii_start(),
            None if rest.is_empty() || !a[1].is_true() => return Ok(SqlValue::array(names)),
            None => break,
        }
    }
    bail!(INVALID_PARAMETER_VALUE, "string is not a valid identifier: \"{}\"", a[0])
}

/// `string_to_array(string, delimiter [, null_string])`.
fn split_text(context: &mut CallContext<'_, '_>, a: &[SqlValue]) -> SqlResult<SqlValue> {
    let parts = match (&a[0], &a[1]) {
        (Text(whole), _) if whole.is_empty() => return Ok(SqlValue::array(Vec::new())),
        (Text(whole), Text(delimiter)) => split(whole, delimiter),
        // A null delimiter splits the string into characters.
        (Text(whole), _) => Box::new(whole.split_inclusive(|_| true)),
        _ => return Ok(Null),
    };
    let to_null = |part| Ok(if a.get(2) == Some(&part) { Null } else { part });
    context.collect(parts.map(SqlValue::text).map(to_null))
}

fn locate_byte(arguments: &[SqlValue]) -> SqlResult<usize> {
    let (length, at) = (arguments[0].bytes().len(), arguments[1].int());
    let valid = usize::try_from(at).ok().filter(|at| *at < length);
    valid.ok_or_else(|| {
        error!(
            sqlstate::ARRAY_SUBSCRIPT_ERROR,
            "index {at} out of valid range, 0..{}",
            length as i64 - 1
        )
    })
}

fn escape_byte(byte: u8) -> String {
    match byte {
        b'\\' => "\\\\".to_owned(),
        1..0x80 => char::from(byte).to_string(),
        _ => format!("\\{byte:03o}"),
    }
}

/// Bob Jenkins's `lookup3` hash, with PostgreSQL's initial state and final block. The low half is
/// the 32-bit hash.
pub(in crate::builtins) fn hash_text(bytes: &[u8], seed: i64) -> i64 {
    let mut state = [0x9e37_79b9_u32.wrapping_add(bytes.len() as u32).wrapping_add(3_923_095); 3];
    let absorb = |state: &mut [u32; 3], block: &[u8], last_shift: usize| {
        for (at, byte) in block.iter().enumerate() {
            let shift = at % 4 * 8 + if at >= 8 { last_shift } else { 0 };
            state[at / 4] = state[at / 4].wrapping_add(u32::from(*byte) << shift);
        }
    };
    let (blocks, tail) = bytes.as_chunks::<12>();
    // A seed is one more block, with its high half first.
    let seed_block = (seed != 0).then(|| seed.rotate_left(32).to_le_bytes());
    for block in seed_block.iter().map(|it| &it[..]).chain(blocks.iter().map(|it| &it[..])) {
        absorb(&mut state, block, 0);
        for (round, rotation) in [4, 6, 8, 16, 19, 4].into_iter().enumerate() {
            let (x, y, z) = (round % 3, (round + 1) % 3, (round + 2) % 3);
            state[x] = state[x].wrapping_sub(state[z]) ^ state[z].rotate_left(rotation);
            state[z] = state[z].wrapping_add(state[y]);
        }
    }
    absorb(&mut state, tail, 8);
    for (round, rotation) in [14, 11, 25, 16, 4, 14, 24].into_iter().enumerate() {
        let (x, y) = ((round + 2) % 3, (round + 1) % 3);
        state[x] = (state[x] ^ state[y]).wrapping_sub(state[y].rotate_left(rotation));
    }
    (i64::from(state[1]) << 32) | i64::from(state[2])
}

fn require_utf8(encoding: &SqlValue) -> SqlResult<()> {
    if !["utf8", "utf-8"].iter().any(|name| encoding.str().eq_ignore_ascii_case(name)) {
        refuse!(format!("the encoding {encoding}"), "Use UTF8.");
    }
    Ok(())
}

fn decode_utf8(value: &SqlValue) -> SqlResult<SqlValue> {
    match str::from_utf8(value.bytes()) {
        Ok(decoded) if !decoded.contains('\0') => Ok(SqlValue::text(decoded)),
        _ => Err(error!(sqlstate::CHARACTER_NOT_IN_REPERTOIRE, "invalid byte sequence for UTF8")),
    }
}

/// Converts the strings in `value` to or from their order keys, wherever `target` asks for that.
/// The key of a `name` is a `bytea`, and that of a `"char"` is a `smallint`.
fn convert_order_key(value: &SqlValue, target: &SqlType) -> SqlResult<SqlValue> {
    Ok(match (value, target.element().unwrap_or(target)) {
        (Array(items), _) => {
            let items = items.iter().map(|item| convert_order_key(item, target));
            value.with_items(items.collect::<SqlResult<_>>()?)
        }
        (Row(_, values), SqlType::Row(row)) => {
            let pairs = values.iter().zip(&row.fields);
            let fields = pairs.map(|(field, (_, target))| convert_order_key(field, target));
            SqlValue::row(row, fields.collect::<SqlResult<Vec<_>>>()?)
        }
        (Text(_), SqlType::Bytea) => Bytes(value.bytes().into()),
        (Text(_), SqlType::Int2) => Int(crate::value::declared::read_char_byte(value.str()).into()),
        (Bytes(_), SqlType::Text | SqlType::Varchar(_)) => decode_utf8(value)?,
        (Int(byte), SqlType::Text) => {
            crate::value::StringType::Char.truncate(&SqlValue::text(format!("\\{byte:03o}")))
        }
        _ => value.clone(),
    })
}

/// Registers each function with its space-separated SQL names, its `;`-separated signatures and its
/// body. In a body, `c` is the call context and `a` holds the arguments in signature order.
pub(in crate::builtins) fn register(r: &mut FunctionRegistry) {
    // The binder converts to and from `name` and `"char"` with these.
    r.add("aerodb_guards.to_name", "T -> T", |_, a| {
        Ok(crate::value::StringType::Name.truncate(&a[0]))
    });
    r.add("aerodb_guards.to_byte", "T -> T", |_, a| {
        Ok(crate::value::StringType::Char.truncate(&a[0]))
    });
    r.add("aerodb_guards.order_key", "T -> T", |c, a| convert_order_key(&a[0], c.result));
    r.add("aerodb_guards.byte_key", "text -> bytea", |_, a| {
        Ok(Bytes(vec![crate::value::declared::read_char_byte(a[0].str())].into()))
    });
    r.add("aerodb_guards.byte_code", "text -> int4", |_, a| {
        Ok(Int(crate::value::declared::read_char_byte(a[0].str()).cast_signed().into()))
    });
    const TRIMMED: &str = "text, text as characters: text = ' ' -> text";
    const PADDED: &str = "text, int4, text as fill: text = ' ' -> text";
    r.add("||", "text, text -> text", |_, a| text([a[0].str(), a[1].str()].concat()));
    r.add("||", "bytea, bytea -> bytea", |_, a| {
        Ok(Bytes([a[0].bytes(), a[1].bytes()].concat().into()))
    });
    r.add("length char_length character_length", "text -> int4", |_, a| {
        Ok(Int(count_chars(&a[0])))
    });
    r.add("length", "bytea -> int4", |_, a| Ok(Int(a[0].bytes().len() as i64)));
    r.add("octet_length", "text -> int4; bytea -> int4", |_, a| Ok(Int(a[0].bytes().len() as i64)));
    r.add("octet_length", "bpchar -> int4", |_, a| Ok(Int(a[0].to_string().len() as i64)));
    r.add("lower", "text -> text", |c, a| {
        if c.has_ascii_rules {
            return text(a[0].str().to_ascii_lowercase());
        }
        text(a[0].str().chars().map(|it| change_case(it, false)).collect::<String>())
    });
    r.add("upper", "text -> text", |c, a| {
        if c.has_ascii_rules {
            return text(a[0].str().to_ascii_uppercase());
        }
        text(a[0].str().chars().map(|it| change_case(it, true)).collect::<String>())
    });
    r.add("initcap", "text -> text", |c, a| {
        let has_class = |it: char| it.is_ascii() || !c.has_ascii_rules;
        let capitalize = |(it, previous): (char, char)| {
            let is_in_word = has_class(previous) && previous.is_alphanumeric();
            if has_class(it) { change_case(it, !is_in_word) } else { it }
        };
        let previous = std::iter::once(' ').chain(a[0].str().chars());
        text(a[0].str().chars().zip(previous).map(capitalize).collect::<String>())
    });
    r.add("btrim", TRIMMED, |c, a| trim(c, a, true, true));
    r.add("ltrim", TRIMMED, |c, a| trim(c, a, true, false));
    r.add("rtrim", TRIMMED, |c, a| trim(c, a, false, true));
    r.add("lpad", PADDED, |c, a| pad(c, a, true));
    r.add("rpad", PADDED, |c, a| pad(c, a, false));
    r.add("substr substring", "text, int4 -> text; text, int4, int4 -> text", |_, a| {
        text(substring(&a[0], a[1].int(), a.get(2).map(SqlValue::int))?)
    });
    r.add("left", "text, int4 -> text", |_, a| {
        text(slice(&a[0], 0, a[1].int() + if a[1].int() < 0 { count_chars(&a[0]) } else { 0 }))
    });
    r.add("right", "text, int4 -> text", |_, a| {
        text(slice(
            &a[0],
            if a[1].int() < 0 { 0 } else { count_chars(&a[0]) } - a[1].int(),
            i64::MAX,
        ))
    });
    r.add("overlay", "text, text, int4 -> text; text, text, int4, int4 -> text", |_, a| {
        let (from, count) = (a[2].int(), a.get(3).map_or(count_chars(&a[1]), SqlValue::int));
        text(
            substring(&a[0], 1, Some(from - 1))?
                + a[1].str()
                + &substring(&a[0], from + count, None)?,
        )
    });
    r.add("strpos position", "text, text -> int4", |_, a| {
        Ok(Int(a[0]
            .str()
            .find(a[1].str())
            .map_or(0, |at| a[0].str()[..at].chars().count() as i64 + 1)))
    });
    r.add("starts_with ^@", "text, text -> bool", |_, a| {
        Ok(Bool(a[0].str().starts_with(a[1].str())))
    });
    r.add("reverse", "text -> text", |_, a| text(a[0].str().chars().rev().collect::<String>()));
    r.add("repeat", "text, int4 -> text", |c, a| {
        let count = a[1].int().max(0) as usize;
        c.meter().reserve(a[0].str().len().saturating_mul(count))?;
        text(a[0].str().repeat(count))
    });
    r.add("replace", "text, text, text -> text", |c, a| {
        let count = split(a[0].str(), a[1].str()).count() - 1;
        c.meter().reserve(count * (a[2].str().len() + 16))?;
        text(a[0].str().replacen(a[1].str(), a[2].str(), count))
    });
    r.add("translate", "text, text, text -> text", |c, a| {
        c.meter().spend(a[0].str().len() / 2 + a[1].str().len())?;
        let (mut map, mut targets) = (BTreeMap::new(), a[2].str().chars());
        a[1].str().chars().for_each(|from| _ = map.entry(from).or_insert(targets.next()));
        text(
            a[0].str()
                .chars()
                .filter_map(|it| map.get(&it).copied().unwrap_or(Some(it)))
                .collect::<String>(),
        )
    });
    r.add("split_part", "text, text, int4 -> text", |_, a| {
        let parts = || split(a[0].str(), a[1].str());
        let at = match a[2].int() {
            0 => bail!(sqlstate::INVALID_PARAMETER_VALUE, "field position must not be zero"),
            position @ 1.. => position - 1,
            position => parts().count() as i64 + position,
        };
        text(usize::try_from(at).ok().and_then(|at| parts().nth(at)).unwrap_or(""))
    });
    r.add_non_strict(
        "string_to_array",
        "text, text -> text[]; text, text, text -> text[]",
        split_text,
    );
    r.add_non_strict(
        "string_to_table",
        "text, text -> setof text; text, text, text -> setof text",
        split_text,
    );
    r.add("quote_ident", "text -> text", |c, a| {
        c.meter().spend(KEYWORD_UNITS)?;
        text(quote_ident(a[0].str()))
    });
    r.add_non_strict("quote_nullable", "T as any -> text", |c, a| {
        if a[0].is_null() { text("NULL") } else { quote_value(c, a) }
    });
    r.add("bit_length", "text -> int4; bytea -> int4", |_, a| {
        Ok(Int(a[0].bytes().len() as i64 * 8))
    });
    r.add("get_byte", "bytea, int4 -> int4", |_, a| Ok(Int(a[0].bytes()[locate_byte(a)?].into())));
    r.add("set_byte", "bytea, int4, int4 -> bytea", |_, a| {
        let mut bytes = a[0].bytes().to_vec();
        bytes[locate_byte(a)?] = a[2].int() as u8;
        Ok(Bytes(bytes.into()))
    });
    r.add("substr substring", "bytea, int4 -> bytea; bytea, int4, int4 -> bytea", |_, a| {
        let (bytes, start, count) = (a[0].bytes(), a[1].int() - 1, a.get(2).map(SqlValue::int));
        if count.is_some_and(i64::is_negative) {
            bail!(sqlstate::SUBSTRING_ERROR, "negative substring length not allowed");
        }
        let clamp = |at: i64| at.clamp(0, bytes.len() as i64) as usize;
        Ok(Bytes(bytes[clamp(start)..clamp(count.map_or(i64::MAX, |it| start + it))].into()))
    });
    r.add("uuid_send", "uuid -> bytea", |_, a| {
        Ok(if let Uuid(bytes) = a[0] { Bytes(bytes.into()) } else { Null })
    });
    r.add_non_strict("concat", "any, any... -> text", |c, a| concatenate(c, a, ""));
    r.add_non_strict("concat_ws", "text, any, any... -> text", |c, a| {
        if a[0].is_null() { Ok(Null) } else { concatenate(c, &a[1..], a[0].str()) }
    });
    r.add_non_strict("format", "text, any... -> text", format_template);
    r.add("quote_literal", "text -> text", quote_value);
    r.add_typed("quote_literal", "T as any -> text", quote_value);
    r.add("ascii", "text -> int4", |_, a| {
        Ok(Int(a[0].str().chars().next().map_or(0, |it| u32::from(it).into())))
    });
    r.add("chr", "int4 -> text", |_, a| match u32::try_from(a[0].int()).map(char::from_u32) {
        Ok(Some(character @ '\u{1}'..)) => text(character.to_string()),
        Ok(_) => {
            bail!(sqlstate::PROGRAM_LIMIT_EXCEEDED, "requested character is not valid: {}", a[0])
        }
        Err(_) => bail!(sqlstate::INVALID_PARAMETER_VALUE, "character number must be positive"),
    });
    r.add("parse_ident", "str: text, strict: bool = true -> text[]", split_identifier);
    r.add("to_bin", "int4 -> text", |_, a| text(format!("{:b}", a[0].int() as i32)));
    r.add("to_bin", "int8 -> text", |_, a| text(format!("{:b}", a[0].int())));
    r.add("to_oct", "int4 -> text", |_, a| text(format!("{:o}", a[0].int() as i32)));
    r.add("to_oct", "int8 -> text", |_, a| text(format!("{:o}", a[0].int())));
    r.add("to_hex", "int4 -> text", |_, a| text(format!("{:x}", a[0].int() as i32)));
    r.add("to_hex", "int8 -> text", |_, a| text(format!("{:x}", a[0].int())));
    r.add_aggregate(
        "string_agg",
        "value: text as text, delimiter: text as text -> text",
        AggregateKind::Collect(|_, a| {
            // `a` has a value and a delimiter for each row. Each delimiter precedes its value, and
            // the first is dropped.
            let parts = a.chunks(2).flat_map(|pair| [&pair[1], &pair[0]]).skip(1);
            text(parts.filter(|part| !part.is_null()).map(SqlValue::str).collect::<String>())
        }),
    );

    r.add("hashtext", "text -> int4", |_, a| Ok(Int((hash_text(a[0].bytes(), 0) as i32).into())));
    r.add("hashtextextended", "text, int8 -> int8", |_, a| {
        Ok(Int(hash_text(a[0].bytes(), a[1].int())))
    });
    r.add("encode", "bytea, text -> text", |c, a| match a[1].str().to_ascii_lowercase().as_str() {
        "hex" => text(hex::encode(a[0].bytes())),
        "escape" => {
            c.meter().spend(a[0].bytes().len())?;
            text(a[0].bytes().iter().copied().map(escape_byte).collect::<String>())
        }
        "base64" => {
            let line_bytes = BASE64_LINE_CHARS / 4 * 3;
            text(
                a[0].bytes()
                    .chunks(line_bytes)
                    .map(|it| STANDARD.encode(it) + if it.len() == line_bytes { "\n" } else { "" })
                    .collect::<String>(),
            )
        }
        other => refuse!(format!("the encoding \"{other}\""), "Use hex or base64."),
    });
    r.add("decode", "text, text -> bytea", |_, a| {
        let compact: String = a[0].str().split_ascii_whitespace().collect();
        let bytes = match a[1].str().to_ascii_lowercase().as_str() {
            "escape" => return decode_escapes(a[0].str()),
            "hex" => hex::decode(compact).ok(),
            "base64" => STANDARD.decode(compact).ok(),
            other => refuse!(format!("the encoding \"{other}\""), "Use hex or base64."),
        };
        bytes
            .map(|bytes| Bytes(bytes.into()))
            .ok_or_else(|| error!(sqlstate::INVALID_PARAMETER_VALUE, "invalid {} data", a[1]))
    });
    r.add("convert_to", "text, name -> bytea", |_, a| {
        require_utf8(&a[1]).map(|()| Bytes(a[0].bytes().into()))
    });
    r.add("convert_from", "bytea, name -> text", |_, a| {
        require_utf8(&a[1])?;
        decode_utf8(&a[0])
    });

    r.add("storage.foldername", "text -> text[]", |c, a| {
        c.collect(a[0].str().rsplit_once('/').into_iter().flat_map(|it| it.0.split('/')).map(text))
    });
    r.add("storage.filename", "text -> text", |_, a| {
        text(a[0].str().rsplit('/').next().unwrap_or(""))
    });
    r.add("storage.extension", "text -> text", |_, a| {
        text(a[0].str().rsplit(['/', '.']).next().unwrap_or(""))
    });
}
